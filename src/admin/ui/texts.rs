//! UI strings in English and Chinese. A missing translation is a compile error.

macro_rules! texts {
    ($($name:ident: $english:literal, $chinese:literal;)*) => {
        pub struct Texts { $(pub $name: &'static str,)* }
        const ENGLISH: Texts = Texts { $($name: $english,)* };
        const CHINESE: Texts = Texts { $($name: $chinese,)* };
        #[cfg(test)]
        const ALL: &[(&str, &str, &str)] = &[$((stringify!($name), $english, $chinese),)*];
    };
}

texts! {
    language: "en", "zh-Hans";
    overview: "Overview", "概览";
    held: "Held messages", "暂存消息";
    event: "Event", "事件";
    audit_log: "Audit log", "审计日志";
    log_in: "Log in", "登录";
    log_out: "Log out", "退出";
    skip: "Skip to content", "跳到正文";

    healthy: "Healthy", "一切正常";
    healthy_hint: "All incoming events are being applied.", "收到的事件都已及时应用。";
    one_issue: "1 issue needs attention", "有 1 个问题需要关注";
    many_issues: "{} issues need attention", "有 {} 个问题需要关注";
    stopped: "Processing stopped", "处理已中断";
    starting: "Waiting to start", "等待启动";
    starting_hint: "Startup continues automatically once the dependency responds.",
        "依赖的服务响应后会自动继续启动。";
    outdated: "Refresh failed. This page may be out of date.", "刷新失败，当前内容可能已过时。";
    updated: "as of {} UTC", "截至 {} UTC";

    queues: "Queues", "队列";
    received: "Received", "接收";
    settled: "Acknowledged", "确认";
    per_second: "{}/s", "{}/秒";
    last_hour: "Messages received per second in the last hour: {} now, {} at peak",
        "过去一小时每秒接收的消息数：当前 {}，峰值 {}";
    peak: "last hour, peak {}/s", "过去一小时，峰值 {}/秒";
    in_memory: "in flight", "处理中";
    oldest: "oldest message", "最早的消息";
    unknown: "unknown", "未知";
    age_and_limit: "{} (limit {})", "{}，上限 {}";
    expiry_hint: "Messages expire from the queue after {}.", "消息超过 {}会被队列过期删除。";
    trend_unknown: "just started", "刚刚启动";
    trend_unpolled: "not polled", "未在拉取";
    trend_keeps_up: "keeping up", "处理及时";
    trend_idle: "idle", "暂无消息";
    trend_catches_up: "backlog clears in about {}", "约 {}后处理完积压";
    trend_falls_behind: "falling behind", "处理落后";
    paused: "paused", "已暂停";
    poll_failing: "polling fails", "拉取失败";
    pause: "Pause", "暂停";
    resume: "Resume", "恢复";
    paused_by: "Paused by {} at {}.", "由 {} 于 {} 暂停。";

    event_types: "Event types", "事件类型";
    event_type: "Event type", "事件类型";
    applied_total: "applied", "已应用";
    waiting: "waiting", "等待中";
    state: "state", "状态";
    normal: "normal", "正常";
    blocked: "blocked", "受阻";
    suspended: "suspended", "已熔断";
    type_failing: "failing", "失败中";
    has_dead_letters: "has dead letters", "有死信";
    outbox: "Outbox", "发件箱";
    target: "Target", "目标";
    unsent: "waiting to be sent", "等待发送";
    unreachable: "unreachable", "无法送达";
    no_target: "No target has this name, and no messages are waiting for it.",
        "没有该名称的目标，也没有等待发往它的消息。";
    dead_letter_advice: "Fix the reported error in the target or the emit statement, then retry or \
        discard the message.",
        "请根据错误信息修复目标或 emit 语句，然后重试或丢弃该消息。";
    issue_unsent: "Messages to {} cannot be sent.", "发往 {} 的消息无法发送。";
    issue_unsent_advice: "Sending is retried automatically. Other work is not affected.",
        "系统会自动重试，其他工作不受影响。";
    issue_target: "Dead letters for target {}: {}.", "目标 {} 有 {} 条死信需人工处理。";
    issue_target_advice: "The target rejected these messages or was unavailable for too long.",
        "目标拒绝了这些消息，或长时间不可用。";
    see_outbox: "View messages", "查看消息";
    outbox_intro: "Messages emitted by applied events stay here until they are delivered.",
        "已应用的事件发往其他系统的消息，送达后即移除。";
    undeclared: "Targets no longer configured", "已不在配置中的目标";
    undeclared_hint: "These targets have unsent messages but no [[target]] entry in the \
        configuration.",
        "仍有消息等待发往这些目标，但配置中没有对应的 [[target]]。";
    all_targets: "All targets", "全部目标";
    nothing_unsent: "All messages have been sent.", "全部已发送。";
    created: "created", "创建时间";
    failed_attempts: "failed attempts", "失败次数";
    key: "idempotency key", "幂等键";
    ordering_key: "ordering key", "顺序键";
    not_sent: "not sent", "未发送";
    retry_outbox_hint: "Resets the backoff and sends the message now. The target can detect \
        duplicates by the idempotency key.",
        "重置退避并立即发送。目标可凭幂等键识别重复消息。";
    discard_outbox_hint: "Deletes the message and its payload without sending it.",
        "删除该消息及其载荷，不再发送。";
    unsent_messages: "Unsent outbox messages", "尚未发送的消息";
    no_unsent_messages: "This event has no unsent outbox messages.", "该事件没有等待发送的消息。";
    result_send_scheduled: "Retry scheduled. A running instance will send the message.",
        "已安排重试，将由运行中的实例发送。";
    result_target_inactive: "Retry scheduled, but target {} is paused or no longer configured. \
        Resume or configure it to send the message.",
        "已安排重试，但目标 {} 已暂停或已不在配置中，恢复或重新配置后才会发送。";
    result_outbox_discarded: "Discarded. The message will not be sent.", "已丢弃，不会再发送。";
    result_maybe_sent: "Nothing was changed: the message may be in flight or already sent. Pause \
        its target first.",
        "未做任何更改：消息可能正在发送或已送达。请先暂停该目标。";
    database: "Database", "数据库";
    responded_in: "responded in {} ms", "{} 毫秒内响应";
    query_failed: "query failed", "查询失败";

    issue_database: "The database is unavailable.", "数据库不可用。";
    issue_database_advice: "Received messages are kept, and processing resumes when the database \
        recovers. Until then the queues are not polled, and messages older than max_unacked \
        expire. Check the database server, its disk and the network.",
        "已接收的消息会保留，数据库恢复后自动继续处理。在此期间不会拉取队列，\
        超过消息最长未确认时间的消息会被过期删除。请检查数据库服务器、磁盘和网络。";
    issue_queue: "Queue {} cannot be polled.", "无法拉取队列 {}。";
    issue_queue_advice: "Polling is retried automatically. If the error mentions credentials or a \
        missing queue, fix the configuration.",
        "系统会自动重试。如果原因涉及凭证或队列不存在，请修正配置。";
    issue_held: "No more messages can be held.", "消息无法继续暂存。";
    issue_held_advice: "If the table is full, retry or discard held messages, or raise \
        held.max_mib. Otherwise fix the database error. The affected queues are not polled until \
        then.",
        "如果表已满，请处理已暂存的消息或调高 held.max_mib；否则请按数据库给出的原因修复。\
        在此之前，相关队列不会被拉取。";
    issue_events: "Events are waiting, but none are being applied.",
        "有事件在等待，但没有任何事件被应用。";
    issue_events_advice: "Check for database locks, slow statements and errors in the held \
        messages.",
        "请检查数据库锁、慢语句以及暂存消息中的错误。";
    issue_actor: "Component {} exited and is restarting.", "组件 {} 已退出，正在重启。";
    issue_actor_advice: "The queue will redeliver its messages. If this keeps happening, save the \
        error and the log for a bug report.",
        "其消息会从队列重新投递。如果反复出现，请保留原因和日志以便排查。";
    issue_starting: "The service is starting.", "服务正在启动。";
    issue_paused: "{} was paused by {} ({} ago).", "{} 已被 {} 暂停（{}前）。";
    issue_paused_advice: "Messages wait until you resume processing.", "恢复之前，相关消息会一直等待。";
    issue_unpolled_advice: "Messages expire after {} even while the queue is paused. Resume it \
        before then.",
        "即使在暂停期间，消息超过 {}仍会被过期删除，请及时恢复。";
    issue_stopping: "The service is shutting down.", "服务正在停止。";
    issue_stopping_advice: "Messages already received are applied or held first.",
        "停止前会先应用或暂存已接收的消息。";
    issue_behind: "Queue {} is falling behind.", "队列 {} 处理落后。";
    issue_behind_advice: "At this rate, messages start to expire in {}. Start more instances or \
        check the database for slow statements.",
        "照此速度，消息将在 {}后开始被过期删除。请增加实例，或排查数据库中的慢语句。";
    issue_failing: "Events of type {} are failing.", "{} 类型的事件应用失败。";
    issue_blocked: "Event type {} is blocked.", "事件类型 {} 受阻。";
    issue_blocked_advice: "Its events have been failing for over a minute, and none has succeeded. \
        Look for a missing predecessor or a wrong statement.",
        "该类型的事件已持续失败超过一分钟，且无一成功。请检查是否缺少前序事件，或语句是否有误。";
    issue_suspended: "Event type {} is suspended.", "事件类型 {} 已熔断。";
    issue_suspended_advice: "Repeated failures opened the circuit breaker. One event is retried \
        periodically, and the rest follow when it succeeds.",
        "连续失败触发了熔断。系统会定期重试一个事件，成功后继续应用其余事件。";
    issue_dead_letters: "Held messages that need operator action: {}.",
        "有 {} 条暂存消息需人工处理。";
    issue_dead_letters_advice: "Automatic retries will not resolve these messages.",
        "自动重试无法解决这些消息的问题。";
    reason: "Reason: ", "原因：";
    see_causes: "View causes", "查看原因";
    all_n_causes: "All {} causes", "全部 {} 个原因";

    held_intro: "Messages that could not be applied yet are stored in the database with the \
        reason.",
        "暂时无法应用的消息会连同原因保存在数据库中。";
    nothing_held: "No messages are held.", "没有暂存消息。";
    nothing_held_hint: "Messages that cannot be applied will appear here.",
        "无法应用的消息会显示在这里。";
    one_message: "{} message", "{} 条消息";
    many_messages: "{} messages", "{} 条消息";
    cause_gone: "No messages are held for this cause any more.", "已没有因此原因暂存的消息。";
    dead_letters: "Dead letters", "死信";
    retried_automatically: "Retried automatically", "自动重试";
    first_held: "first held", "首次暂存";
    last_held: "last held", "最近暂存";
    next_attempt: "next attempt", "下次尝试";
    next_never: "needs operator action", "需人工处理";
    next_now: "now", "立即";
    next_applier: "once an applier exists", "有对应的应用器后";
    copies: "copies", "副本";
    message: "Message", "消息";
    queue: "Queue", "队列";
    details: "Details", "详情";
    export: "Export messages with their bodies", "导出消息及正文";
    what_to_do: "What to do: ", "如何处理：";
    next_page: "Next {}", "后 {} 条";
    all_causes: "All causes", "全部原因";
    body: "Body", "消息正文";
    body_truncated: "The body is truncated. Run `hapax held export` to get all of it.",
        "仅显示开头部分；完整内容请使用 hapax held export。";
    invalid_event: "The body is not a valid event: {}", "正文不是有效的事件：{}";

    comparison: "Comparison with the applied event", "与已应用内容对比";
    was_applied: "applied", "已应用";
    this_message: "this message", "本消息";
    no_difference: "The payloads are identical.", "载荷没有差异。";
    payload_unknown: "The applied payload was not stored. Add the event type to payloads.keep to \
        compare future events.",
        "未保存已应用的载荷。将该事件类型加入 payloads.keep 后，即可对比之后的事件。";
    never_applied: "The event has not been applied.", "该事件尚未应用。";
    payload: "Payload", "载荷";
    absent: "absent", "无";

    actions: "Actions", "操作";
    retry: "Retry", "重试";
    retry_hint: "Applies the event as if it had just been delivered.",
        "立即应用该事件，如同刚刚投递。";
    confirm_not_applied: "I have verified that this event has not taken effect",
        "我已确认：该事件此前没有生效";
    correct: "Correct the payload", "修正载荷";
    correct_hint: "Applies this payload instead. Other held messages for the event are then \
        compared with the original payload.",
        "改用此载荷应用。该事件的其他暂存消息随后会与原始载荷比对。";
    correct_apply: "Apply correction", "应用修正后的载荷";
    discard: "Discard", "丢弃";
    discard_hint: "Use this if the event was handled manually or is not needed. No copy of it will \
        be applied.",
        "适用于已手工处理或无需处理的消息：该事件的任何副本都不会再被应用。";
    discard_conflict_hint: "Deletes this message and keeps the applied version.",
        "保留已应用的版本，移除本消息。";
    discard_malformed_hint: "Deletes this message.", "移除本消息。";
    note: "Note for the audit log", "备注（记入审计日志）";
    retry_selected: "Retry selected", "重试所选";
    discard_selected: "Discard selected", "丢弃所选";
    retry_all: "Retry all ({})", "全部重试（{}）";
    retry_all_hint: "Fix the cause first. The retries run in the background.",
        "请先排除原因。重试将在后台进行。";
    select: "Select message {}", "选择消息 {}";
    select_all: "Select all", "全选";
    read_only: "The admin UI is read-only. Set admin.operator_token in the configuration to enable \
        actions.",
        "管理界面为只读。如需操作，请在配置中设置 admin.operator_token。";
    operator_required: "Log in as an operator to make changes.", "以运维人员身份登录后即可操作。";

    result_applied: "Applied.", "已应用。";
    result_duplicate: "The event was already applied. The message is no longer held.",
        "此前已应用，不再暂存。";
    result_not_corrected: "The correction was not applied: the event was already applied or \
        discarded.",
        "该事件此前已应用或丢弃，本次修正未生效。";
    result_held: "Still held: {}", "仍在暂存：{}";
    result_delegated: "Retry scheduled for a running instance that has an applier for this event \
        type.",
        "已安排重试，将由具有对应应用器的实例执行。";
    result_refused: "Action refused: {}", "无法执行：{}";
    result_database_error: "Database error: {}. You can safely repeat the action.",
        "数据库错误：{}。可以重复该操作，不会重复生效。";
    result_event_discarded: "Discarded. No copy of the event will be applied.",
        "已丢弃，该事件的副本不会再被应用。";
    result_discarded: "Discarded.", "已丢弃。";
    note_required: "Nothing was changed: this action requires a note.",
        "未做任何更改：请填写备注。";
    result_already_claimed: "Discarded, but the event had already been applied or discarded. If \
        you also made its changes manually, check for duplicates.",
        "已丢弃，但该事件此前已应用或丢弃。如果你也手工处理过，请检查是否重复生效。";
    result_stale: "Nothing was changed: another operator or a new failure updated the message \
        after you loaded it. Reload and review it.",
        "未做任何更改：页面加载后，该消息已被他人处理或出现了新的错误。请刷新后重新查看。";
    result_gone: "The message is no longer held.", "该消息已不在暂存中。";
    result_gone_meanwhile: "The message is no longer held: it was applied, or another operator \
        resolved it. If you also made its changes manually, look up the event and check for \
        duplicates.",
        "该消息已不在暂存中：已被应用，或已由他人处理。如果你也手工处理过，请查询该事件，\
        确认是否重复生效。";
    result_scheduled: "Retries scheduled.", "已安排重试。";
    result_paused: "Paused. This takes effect on all instances within two seconds.",
        "已暂停，两秒内在所有实例上生效。";
    result_resumed: "Resumed. This takes effect on all instances within two seconds.",
        "已恢复，两秒内在所有实例上生效。";
    unknown_subject: "Nothing was changed: {} is not configured.", "未做任何更改：配置中没有 {}。";
    result_unchanged: "No change was needed.", "无需更改。";
    result_still_running: "The action is still running in the background. Check the result \
        later.",
        "耗时较长，将在后台继续，请稍后查看结果。";
    result_skipped: "Skipped: the request reached its time or message limit. Submit this message \
        again.",
        "已跳过：本次请求已达到时间或数量上限，请重新提交该消息。";
    nothing_selected: "Select at least one message.", "请至少选择一条消息。";
    result: "Result", "结果";
    back: "Back", "返回";

    held_by_key: "Held messages by ordering key", "按顺序键查询暂存消息";
    nothing_held_for_key: "No held messages have this ordering key.", "没有使用该顺序键的暂存消息。";
    search_intro: "Enter an event ID to see whether the event was applied.",
        "事件是否已应用？请输入事件 ID。";
    event_id: "Event ID", "事件 ID";
    search: "Look up", "查询";
    state_applied: "Applied", "已应用";
    state_skipped: "Skipped by a condition", "已按条件跳过";
    skipped_at: "skipped at", "跳过时间";
    state_corrected: "Applied with a corrected payload", "已按修正后的载荷应用";
    state_discarded: "Discarded by an operator", "已由运维人员丢弃";
    state_in_doubt: "In doubt: the event may have taken effect", "结果不确定：事件可能已生效";
    state_held: "Held, not applied", "已暂存，未应用";
    state_not_applied: "Not applied", "未应用";
    not_applied_hint: "There is no claim or held message for this ID. The event may still be in \
        its queue, or its claim may have been purged. IDs are compared byte by byte.",
        "没有该 ID 的去重记录或暂存消息。事件可能仍在队列中，或去重记录已清理。ID 按字节比较。";
    applied_at: "applied at", "应用时间";
    message_id: "queue message ID", "队列中的消息 ID";
    occurred_at: "occurred at", "发生时间";
    digest: "digest", "摘要";
    history: "History", "历史";
    held_for_event: "Held messages for this event", "该事件的暂存消息";
    list_truncated: "Only the first entries are shown.", "仅显示前若干条，可能还有更多。";

    reapply: "Reapply", "重新应用";
    allow_different_payload: "Allow a payload that differs from the applied one",
        "允许载荷与已应用的不同";
    reapply_hint: "Use this after fixing a faulty statement. Undo the event's earlier changes \
        yourself first. The event is reapplied once per distinct note. Outbox messages keep their \
        idempotency keys, so targets can ignore duplicates.",
        "用于修复有误的语句之后。请先自行撤销该事件此前的更改。相同的备注只会重新应用一次。\
        发件箱消息沿用原幂等键，目标可据此去重。";
    reapplied: "Reapplied", "已重新应用";
    audit_reapplied: "reapplied", "重新应用";
    result_response_lost: "The database response was lost: {}. You can safely reapply with exactly \
        this note: {}",
        "未收到数据库响应：{}。使用完全相同的备注重新应用不会重复生效：{}";
    result_in_doubt: "The outcome is in doubt: {}. Check your tables before reapplying.",
        "结果不确定：{}。重新应用前请核对业务表。";
    result_already_reapplied: "Nothing was changed: the event was already reapplied with this \
        note.",
        "未做任何更改：此前已使用该备注重新应用。";

    audit_intro: "Recent operator actions, newest first.", "运维人员最近的操作，按时间倒序排列。";
    all_of_cause: "all messages held for one cause", "某一原因的全部消息";
    audit_empty: "No operator actions have been recorded.", "暂无人工操作。";
    time: "Time", "时间";
    operator: "Operator", "运维人员";
    action: "Action", "操作";
    audit_paused: "paused", "暂停";
    audit_resumed: "resumed", "恢复";
    audit_retried: "retried", "重试";
    audit_discarded: "discarded", "丢弃";
    audit_purged: "purged after the retention period", "超过保留期后清理";
    audit_corrected: "corrected", "修正";
    audit_outbox_discarded: "discarded from the outbox", "从发件箱丢弃";

    your_name: "Your name", "你的姓名";
    your_name_hint: "Recorded in the audit log with your actions.", "将随你的操作记入审计日志。";
    token: "Token", "令牌";
    token_hint: "Enter admin.operator_token from the configuration, or admin.token for read-only \
        access.",
        "配置中的 admin.operator_token；只读可用 admin.token。";
    invalid_token: "Invalid token.", "令牌无效。";
    throttled: "Too many invalid tokens. Try again in a few seconds.", "错误次数过多，请稍候几秒。";
    login_required: "Log in to continue.", "请先登录。";
    invalid_csrf_token: "The form has expired or came from another site. Reload the page.",
        "表单来自之前的会话或其他网站，请重新加载页面。";
    not_found: "Page not found.", "页面不存在。";
    no_longer_held: "This message is no longer held. It was applied or discarded.",
        "该消息已不在暂存中：已被应用或丢弃。";
    no_longer_in_outbox: "This message is no longer in the outbox. It was sent or discarded.",
        "该消息已不在发件箱中：已被发送或丢弃。";
    database_error: "The database query failed: {}", "数据库查询失败：{}";

    seconds: "{} s", "{} 秒";
    minutes: "{} min", "{} 分钟";
    hours: "{} h", "{} 小时";
    days: "{} d", "{} 天";
    ago: "{} ago", "{}前";
    from_now: "in {}", "{}后";
    long_time: "a long time", "很久";

    malformed: "Not a valid event", "不是有效的事件";
    malformed_advice: "Contact the producer, or fix the queue's envelope configuration and \
        retry.",
        "请联系生产方，或修正配置中该队列的 envelope 后重试。";
    conflict: "Same ID, different content", "ID 相同但内容不同";
    conflict_advice: "The first version stays applied. If the new version is correct, update your \
        tables manually. In either case, discard this message.",
        "以先到的版本为准。若新版本才正确，请先修正业务表再丢弃；否则直接丢弃。";
    rejected: "Rejected by the applier or database", "被应用器或数据库拒绝";
    rejected_advice: "A value is invalid, or the applier rejected the event. Fix the table or \
        applier and retry, or open a message and correct its payload.",
        "某个值无效，或应用器拒绝了该事件。请修复表结构或应用器后重试，或打开单条消息修正其载荷。";
    past_horizon: "Older than the deduplication window", "早于去重窗口起点";
    past_horizon_advice: "The event may have been applied and its claim purged. Check your tables \
        before retrying.",
        "该事件可能已应用，但去重记录已清理。重试前请核对业务表。";
    in_doubt: "In doubt", "结果不确定";
    in_doubt_advice: "A statement committed the transaction early. Check your tables to see \
        whether the event took effect.",
        "某条语句自行提交了事务。请核对业务表确认是否生效。";
    correction_pending: "Correction pending", "修正待完成";
    correction_pending_advice: "An operator's corrected payload also failed. Correct it again or \
        discard the message.",
        "运维人员修正后的载荷仍未能应用。请再次修正或丢弃该消息。";
    retries_exhausted: "Retries exhausted", "重试已耗尽";
    retries_exhausted_advice: "Fix the cause, then retry all messages.", "排除原因后全部重试。";
    failing: "Retrying after a failure", "失败，重试中";
    failing_advice: "The messages are retried automatically with backoff. After fixing the cause, \
        use Retry all to skip the wait.",
        "系统会按退避间隔自动重试。排除原因后可点击“全部重试”，无需等待。";
    unknown_type: "No applier for the event type", "该事件类型没有应用器";
    unknown_type_advice: "Declare an applier for the type, or add it to ignored_event_types and \
        discard the messages already held.",
        "请为该类型声明应用器；或将其加入 ignored_event_types，并丢弃已暂存的消息。";
    type_suspended: "Type suspended", "类型已熔断";
    type_suspended_advice: "Repeated failures opened the circuit breaker for this event type. The \
        messages are applied automatically once it recovers.",
        "该事件类型因连续失败而熔断，故障排除后会自动应用这些消息。";
    type_paused: "Type paused", "类型已暂停";
    type_paused_advice: "An operator paused this event type. Resume it to apply the messages.",
        "运维人员暂停了该事件类型，恢复后会自动应用这些消息。";
    overflow: "Overflow", "积压溢出";
    overflow_advice: "No action is needed. Events of this type arrived faster than they could be \
        applied.",
        "该类型的事件过多，暂时来不及处理。无需操作。";
    suspect: "Suspected poison message", "疑似毒消息";
    suspect_advice: "The message was delivered many times and may be crashing the process. It is \
        retried in isolation. Check the log.",
        "该消息被多次投递，可能导致了进程崩溃，将单独重试。请查看日志。";
    drained: "Saved at shutdown", "停机时保存";
    drained_advice: "No action is needed. The service stopped before applying the message and \
        retries it automatically.",
        "无需操作。服务停止前未能应用该消息，之后会自动重试。";
}

/// Picks the supported language that `Accept-Language` ranks highest. Defaults to English.
pub fn texts_for(accept_language: &str) -> &'static Texts {
    let parse = |entry: &str| {
        let (tag, quality) = entry.split_once(';').unwrap_or((entry, "q=1"));
        let quality = quality.trim().strip_prefix("q=").and_then(|text| text.parse().ok());
        (tag.trim().to_ascii_lowercase(), quality.unwrap_or(0.0_f32))
    };
    let preferences: Vec<_> = accept_language.split(',').map(parse).collect();
    let weight = |language: &str| {
        let matching =
            preferences.iter().filter(|(tag, _)| tag.split('-').next() == Some(language));
        matching.map(|(_, quality)| *quality).fold(0.0, f32::max)
    };
    if weight("zh") > weight("en") { &CHINESE } else { &ENGLISH }
}

/// Replaces each `{}` in `text` with the next value.
pub fn fill(text: &str, values: &[&str]) -> String {
    let mut parts = text.split("{}");
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for (part, value) in parts.zip(values) {
        filled.push_str(value);
        filled.push_str(part);
    }
    filled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn translations_have_matching_placeholders() {
        let is_chinese = |text: &str| text.chars().any(|c| ('\u{4e00}'..'\u{9fff}').contains(&c));
        for (name, english, chinese) in ALL {
            assert!(!english.is_empty() && !is_chinese(english), "{name}");
            let is_language_tag = *name == "language";
            assert!(is_chinese(chinese) || is_language_tag, "{name}");
            let placeholders = |text: &str| text.matches("{}").count();
            assert_eq!(placeholders(english), placeholders(chinese), "{name}");
        }
    }

    #[test]
    fn accept_language_selects_the_language() {
        for (header, language) in [
            ("", "en"),
            ("zh-CN,zh;q=0.9,en;q=0.8", "zh-Hans"),
            ("en-GB,en;q=0.9,zh;q=0.8", "en"),
            ("fr,zh-TW;q=0.5", "zh-Hans"),
            ("de", "en"),
        ] {
            assert_eq!(texts_for(header).language, language, "{header}");
        }
        assert_eq!(fill("{} of {}", &["1", "{}"]), "1 of {}");
    }
}
