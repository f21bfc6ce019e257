//! Finds an UPDATE that does not aggregate `:batch`, and so applies only one event per row.

use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;

use sqlparser::ast::{
    Expr, GroupByExpr, MergeAction, ObjectName, Query, Select, Statement, Visit, Visitor,
};

use super::lexer::{Token, enclosing, find, starts_with};
use super::tree::{self, Shape};

/// The parameter that stands for a whole batch, as a JSON array.
pub const BATCH: &str = "batch";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Form {
    Events,
    /// Reduced to one row by an aggregate function.
    Total,
    Grouped,
}

pub fn in_tree(statement: &Statement, names: &[&str]) -> bool {
    statement.visit(&mut Updates { names, ctes: HashMap::new() }).is_break()
}

/// The token-based fallback for statements that cannot be parsed.
pub fn in_tokens(tokens: &[Token]) -> bool {
    // Upserts process every row of their input, and FOR UPDATE only locks.
    let updates = find(tokens, "UPDATE").any(|at| at == 0 || !tokens[at - 1].is("DO|KEY|FOR|ON"));
    let groups_batch = |at| {
        starts_with(tokens, "WITH")
            || enclosing(tokens, at).iter().any(|token| token.parameter() == Some(BATCH))
    };
    updates && !find(tokens, "GROUP BY").any(groups_batch)
}

/// Breaks at the first unsafe update.
struct Updates<'a> {
    names: &'a [&'a str],
    ctes: HashMap<String, BTreeSet<Form>>,
}

impl Updates<'_> {
    fn forms(&self, node: &impl Visit) -> BTreeSet<Form> {
        let mut reads = Reads { context: self, selects: Vec::new(), found: BTreeSet::new() };
        _ = node.visit(&mut reads);
        reads.found
    }
}

impl Visitor for Updates<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.ctes.insert(cte.alias.name.value.to_lowercase(), self.forms(&cte.query));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_statement(&mut self, statement: &Statement) -> ControlFlow<()> {
        let inputs = match statement {
            Statement::Update(update) => {
                let tables = &self.forms(&update.table) | &self.forms(&update.from);
                &tables | &self.forms(&update.assignments)
            }
            Statement::Merge(merge)
                if merge.clauses.iter().any(|it| matches!(it.action, MergeAction::Update(_))) =>
            {
                self.forms(&merge.source)
            }
            _ => return ControlFlow::Continue(()),
        };
        // Ungrouped events may be joined with grouped ones to pick each row's latest event.
        if inputs == BTreeSet::from([Form::Total]) || self.forms(statement).contains(&Form::Grouped)
        {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }
}

/// Collects the forms in which a node reads the batch, directly or through WITH queries.
struct Reads<'a> {
    context: &'a Updates<'a>,
    /// How each enclosing SELECT aggregates its input.
    selects: Vec<Form>,
    found: BTreeSet<Form>,
}

impl Reads<'_> {
    fn add(&mut self, form: Form) {
        self.found.insert(self.selects.iter().copied().fold(form, Form::max));
    }
}

impl Visitor for Reads<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        let is_aggregate = |expr: &Expr| {
            matches!(expr, Expr::Function(call) if call.over.is_none()
                && matches!(tree::last_name(&call.name).as_str(), "sum" | "count" | "total"))
        };
        let is_subquery =
            |expr: &Expr| matches!(expr, Expr::Subquery(_) | Expr::Exists { .. } | Expr::In { .. });
        let is_total = tree::has_expr(&select.projection, is_aggregate)
            && !tree::has_expr(&select.projection, is_subquery);
        self.selects.push(match &select.group_by {
            GroupByExpr::Expressions(keys, _) if !keys.is_empty() => Form::Grouped,
            _ if is_total => Form::Total,
            _ => Form::Events,
        });
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &Select) -> ControlFlow<()> {
        self.selects.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<()> {
        for form in self.context.ctes.get(&tree::last_name(name)).into_iter().flatten() {
            self.add(*form);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if matches!(tree::shape(expr), Shape::Parameter(at) if self.context.names[at] == BATCH) {
            self.add(Form::Events);
        }
        ControlFlow::Continue(())
    }
}
