use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use crate::applier::{AnyApplier, Registry};
use crate::config::Config;
use crate::outbox::OutboxWriter;
use crate::store::{
    RetentionPolicy, Store, TransactionError, event_type_number, retention_policies,
    sync_retention_policy,
};
use crate::support::sync::lock;

/// Applies the events of one type.
pub struct BatchExecutor {
    pub event_type: String,
    pub applier: Arc<dyn AnyApplier>,
    pub consumer: String,
    pub store: Store,
    /// Whether to store payloads with their claims, so that an operator can compare a conflict.
    pub keeps_payloads: bool,
    /// Receives the messages that events emit.
    pub outbox: OutboxWriter,
    /// Whether the last batch found existing claims, which predicts that the next one will too.
    pub(super) saw_duplicates: AtomicBool,
    /// Cached copy. Each commit verifies that the policy is still current.
    policy: Mutex<Option<RetentionPolicy>>,
    /// Loaded by the first executor that needs a policy, which saves one transaction per type.
    initial_policies: Arc<Mutex<Option<HashMap<i32, RetentionPolicy>>>>,
}

impl BatchExecutor {
    pub fn new(
        consumer: &str,
        event_type: &str,
        applier: Arc<dyn AnyApplier>,
        store: Store,
    ) -> Self {
        Self {
            event_type: event_type.to_owned(),
            applier,
            consumer: consumer.to_owned(),
            store,
            keeps_payloads: false,
            outbox: OutboxWriter::to_table(&[]),
            saw_duplicates: AtomicBool::new(false),
            policy: Mutex::new(None),
            initial_policies: Arc::default(),
        }
    }

    /// Returns the cached policy, or loads it in a separate transaction while other callers wait.
    pub(super) fn policy(&self) -> Result<RetentionPolicy, TransactionError> {
        let mut cached = lock(&self.policy);
        if let Some(policy) = &*cached {
            return Ok(policy.clone());
        }
        let policy = match self.take_initial_policy()? {
            Some(policy) => policy,
            None => sync_retention_policy(&self.store, &self.consumer, &self.event_type, None)?,
        };
        Ok(cached.insert(policy).clone())
    }

    fn take_initial_policy(&self) -> Result<Option<RetentionPolicy>, TransactionError> {
        let is_loaded = lock(&self.initial_policies).is_some();
        if !is_loaded {
            let all = self.store.read_here(|tx| retention_policies(tx, &self.consumer))?;
            lock(&self.initial_policies).get_or_insert(all);
        }
        let number = event_type_number(&self.consumer, &self.event_type);
        Ok(lock(&self.initial_policies).as_mut().and_then(|all| all.remove(&number)))
    }

    /// Reloads the policy and returns whether it has changed.
    pub(super) fn reload_policy(&self) -> bool {
        let before = lock(&self.policy).take();
        self.policy().is_ok_and(|policy| Some(policy) != before)
    }
}

pub fn executors(
    config: &Config,
    store: &Store,
    registry: &Registry,
    outbox: &OutboxWriter,
) -> BTreeMap<String, Arc<BatchExecutor>> {
    let initial_policies = Arc::default();
    let executor = |(event_type, applier): (&str, &Arc<_>)| {
        let (applier, store) = (Arc::clone(applier), store.clone());
        let mut executor = BatchExecutor::new(&config.consumer, event_type, applier, store);
        executor.keeps_payloads = config.payloads.keep.iter().any(|kept| kept == event_type);
        executor.initial_policies = Arc::clone(&initial_policies);
        executor.outbox = outbox.clone();
        (event_type.to_owned(), Arc::new(executor))
    };
    registry.iter().map(executor).collect()
}
