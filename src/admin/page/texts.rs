//! All texts of the page, in each language. A placeholder is `{}`; [`fill`] puts a value in.

macro_rules! texts {
    ($($name:ident: $english:literal, $chinese:literal;)*) => {
        /// The texts of one language.
        #[allow(missing_docs)]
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
    held: "Held", "待处理";
    event: "Event", "事件";
    activity: "Activity", "操作记录";
    log_in: "Log in", "登录";
    log_out: "Log out", "退出";
    skip: "Skip to content", "跳到正文";

    all_well: "Keeping up", "一切正常";
    all_well_more: "Everything that arrives is applied.", "收到的事件都已及时处理。";
    one_concern: "One thing needs a look", "有 1 件事需要留意";
    concerns: "{} things need a look", "有 {} 件事需要留意";
    not_working: "Not working", "无法工作";
    not_begun: "Waiting to begin", "等待启动";
    begins_by_itself: "It goes on by itself as soon as that answers.", "对方响应后会自动继续。";
    outdated: "No answer: what you see is old.", "没有响应：当前内容已过时。";
    updated: "as of {} UTC", "截至 {} UTC";

    queues: "Queues", "队列";
    coming_in: "In", "收到";
    going_out: "Done", "完成";
    per_second: "{}/s", "{}/秒";
    last_hour: "Messages a second in the last hour: in {} now, {} at most", "过去一小时每秒消息数：当前收到 {}，最高 {}";
    peak: "last hour, {}/s at most", "过去一小时，最高 {}/秒";
    in_memory: "waiting in memory", "内存中等待";
    oldest: "oldest message", "最早的消息";
    unknown: "unknown", "未知";
    oldest_of: "{} of {}", "{}，上限 {}";
    limit_is: "The queue drops messages at the age of {}.", "消息超过 {}会被队列丢弃。";
    pace_unknown: "just started", "刚刚启动";
    pace_unpolled: "not polled", "未在拉取";
    pace_keeps_up: "keeping up", "处理及时";
    pace_idle: "nothing arrives", "暂无消息";
    pace_catches_up: "worked off in about {}", "约 {}后处理完积压";
    pace_falls_behind: "falling behind", "处理落后";
    paused: "paused", "已暂停";
    unpollable: "does not answer as it should", "应答异常";
    pause: "Pause", "暂停";
    resume: "Resume", "恢复";
    paused_by: "Paused by {}, {}.", "由 {} 于 {} 暂停。";

    event_types: "Event types", "事件类型";
    event_type: "Event type", "事件类型";
    applied_total: "applied", "已应用";
    waiting: "waiting", "等待中";
    state: "state", "状态";
    open: "normal", "正常";
    closed: "held untried", "暂不尝试";
    fails: "failing", "失败中";
    refuses: "refuses some", "部分被拒绝";
    outbox: "Outbox", "发件箱";
    target: "Target", "目标";
    unsent: "waiting to be sent", "等待发送";
    sent: "normal", "正常";
    unreached: "cannot be reached", "无法送达";
    no_target: "No target has this name, and no message waits for it.", "没有该名称的目标，也没有等待发往它的消息。";
    refused_todo: "Mend what the answer names, at the receiver or in the statement; then send it again, or give it up.",
        "请根据返回内容修正接收方或语句，然后重新发送或放弃。";
    trouble_unsent: "Messages to {} cannot be sent.", "发往 {} 的消息无法发送。";
    trouble_unsent_todo: "They are tried again by themselves, and nothing else waits for them.", "系统会自动重试，其他工作不受影响。";
    trouble_target: "Messages to {} wait for a decision: {}.", "发往 {} 的消息中有 {} 条等待人工决定。";
    trouble_target_todo: "The target refused them, or was away for too long.", "目标拒绝了这些消息，或长时间不可用。";
    see_outbox: "See the messages", "查看消息";
    outbox_lead: "What applied events send to others, until it is there.", "已应用的事件发往其他系统的消息，送达后即移除。";
    undeclared: "No longer declared", "已不再声明的目标";
    undeclared_more: "Messages wait for these, and no [[target]] has the name.", "仍有消息等待发往这些目标，但配置中没有对应的 [[target]]。";
    all_targets: "All targets", "全部目标";
    nothing_unsent: "Everything was sent.", "全部已发送。";
    written: "written", "写入时间";
    tries: "failed tries", "失败次数";
    key: "key", "幂等键";
    ordering_key: "ordering key", "顺序键";
    not_sent: "not sent", "未发送";
    send_again: "Send again", "重新发送";
    send_again_todo: "Due at once, as if it had never failed. The receiver knows copies by the key.", "立即发送，视同从未失败。接收方可凭幂等键识别重复消息。";
    send_chosen: "Send chosen again", "重新发送所选";
    give_up: "Give up", "放弃发送";
    give_up_todo: "It will not be sent, and its payload is lost.", "不再发送，载荷也不再保留。";
    give_up_chosen: "Give chosen up", "放弃所选";
    unsent_of_event: "Not sent yet", "尚未发送的消息";
    nothing_unsent_of_event: "No message of it waits to be sent.", "该事件没有等待发送的消息。";
    did_send_again: "Due now; a running service sends it.", "已到期，运行中的服务将发送。";
    target_gets_none: "Due now, but {} is paused or not configured any more, and gets nothing before that changes.",
        "已到期，但目标 {} 已暂停或已不在配置中，恢复之前不会发送。";
    did_give_up: "Given up; it will not be sent.", "已放弃，不会再发送。";
    perhaps_sent: "Nothing was changed: it may be on its way, or was sent. Pause its target first.", "未做任何更改：消息可能正在发送或已送达。请先暂停该目标。";
    database: "Database", "数据库";
    answers_in: "answers in {} ms", "{} 毫秒内响应";
    no_answer: "does not answer the page", "未响应本页面";

    trouble_database: "The database cannot be used.", "数据库无法使用。";
    trouble_database_todo: "What was received is kept, and work goes on by itself as soon as the database answers. But the queues are not polled meanwhile, and drop messages at their greatest age. Look at the server, the disk and the network between.",
        "已接收的消息会保留，数据库恢复后会自动继续。但在此期间队列不会被拉取，超过最长保留时间的消息会被队列丢弃。请检查数据库服务器、磁盘以及网络。";
    trouble_queue: "The queue {} cannot be polled.", "无法拉取队列 {}。";
    trouble_queue_todo: "It is tried again by itself. If the reason names credentials or a missing queue, correct those in the configuration.",
        "系统会自动重试。如果原因涉及凭证或队列不存在，请修正配置。";
    trouble_held: "Messages can no longer be held.", "消息无法继续暂存。";
    trouble_held_todo: "If the table is full, settle what is held, or raise held.max_mib; otherwise mend what the database says. Until then queues that bring more are not polled.",
        "如果表已满，请处理已暂存的消息或调高 held.max_mib；否则请按数据库给出的原因修复。在此之前，相关队列不会被拉取。";
    trouble_events: "Events wait, and none is applied.", "有事件在等待，但没有任何事件被应用。";
    trouble_events_todo: "Something holds them up: a lock in the database, a slow statement, or a cause that the held messages name.",
        "可能的原因：数据库锁、执行缓慢的语句，或“待处理”中列出的原因。";
    trouble_part: "A part of the service ended and is started anew: {}.", "服务的一部分已结束，正在重新启动：{}。";
    trouble_part_todo: "Its messages come again from the queue. If it repeats itself, the reason is a fault: keep it with the log.",
        "其消息会从队列重新投递。如果反复出现，请保留原因和日志以便排查。";
    trouble_beginning: "The service is starting.", "服务正在启动。";
    trouble_paused: "{} is paused: by {}, for {}.", "{} 已暂停：由 {} 暂停，已持续 {}。";
    trouble_paused_todo: "What it would have got waits until it is resumed.", "恢复之前，相关消息会一直等待。";
    trouble_unpolled_todo: "The queue drops messages at the age of {}, also while it is paused: resume it in time.", "即使暂停期间，消息超过 {}仍会被队列丢弃：请及时恢复。";
    trouble_ending: "The service is about to end.", "服务即将停止。";
    trouble_ending_todo: "It settles what it has received first.", "停止前会先处理完已收到的消息。";
    trouble_behind: "The queue {} is falling behind.", "队列 {} 处理落后。";
    trouble_behind_todo: "At this pace its oldest message reaches the limit in {}, and the queue drops it. Start more instances, or look for what is slow in the database.",
        "照此速度，最早的消息将在 {}后达到上限并被队列丢弃。请增加实例，或排查数据库中的慢操作。";
    trouble_fails: "Events of the type {} fail.", "{} 类型的事件处理失败。";
    trouble_closed: "Events of the type {} are held untried.", "{} 类型的事件暂不尝试。";
    trouble_closed_todo: "The last ones failed. One is tried now and then, and the others follow when it succeeds. The held messages say why.",
        "最近几个事件处理失败。系统会不时尝试一个，成功后其余随之继续。原因见“待处理”。";
    trouble_people: "Held messages wait for a decision: {}.", "有 {} 条消息等待人工决定。";
    trouble_people_todo: "Nothing else mends these: look at their causes.", "这些消息不会自动恢复，请查看原因。";
    reason: "Reason: ", "原因：";
    see_causes: "See the causes", "查看原因";
    all_n_causes: "All {} causes", "全部 {} 个原因";

    held_lead: "What could not be applied yet, kept safe with its reason.", "暂时无法应用的消息，连同原因一起妥善保存。";
    nothing_held: "Nothing is held.", "没有待处理的消息。";
    nothing_held_more: "Every message that arrived was applied.", "收到的消息均已处理。";
    one_message: "{} message", "{} 条消息";
    many_messages: "{} messages", "{} 条消息";
    cause_gone: "No message is held for this cause any more.", "已没有因此原因待处理的消息。";
    for_a_person: "Waits for a person", "等待人工处理";
    by_itself: "Tried again by itself", "自动重试";
    first_held: "first held", "首次暂存";
    last_held: "last held", "最近暂存";
    next_try: "next try", "下次尝试";
    next_never: "by a person", "人工处理";
    next_now: "now", "立即";
    next_applier: "when an instance knows the type", "有实例支持该类型时";
    copies: "copies", "副本";
    message: "Message", "消息";
    queue: "Queue", "队列";
    why: "Why", "原因";
    export: "Export them with their bodies", "导出消息及正文";
    what_to_do: "What to do: ", "如何处理：";
    more: "Next {}", "后 {} 条";
    all_causes: "All causes", "全部原因";
    body: "Body", "消息正文";
    body_cut: "Only the beginning is shown; `hapax held export` has all of it.", "仅显示开头部分；完整内容请使用 hapax held export。";
    no_event: "The body is no event: {}", "正文不是事件：{}";

    beside: "Beside what was applied", "与已应用内容对比";
    was_applied: "applied", "已应用";
    came_now: "this message", "本消息";
    no_difference: "No difference in the payload.", "载荷没有差异。";
    payload_unknown: "The payload that was applied is not kept. With its event type in payloads.keep the next can be compared.",
        "未保留已应用的载荷。将该事件类型写入 payloads.keep 后即可对比。";
    never_applied: "The event was not applied yet.", "该事件尚未应用。";
    payload: "Payload", "载荷";
    absent: "nothing", "无";

    decide: "Decide", "处理";
    retry: "Try again", "重试";
    retry_todo: "Applies the event as if it were delivered now.", "立即应用该事件，如同刚刚投递。";
    not_applied: "I have looked: it did not take effect before", "我已确认：该事件此前没有生效";
    correct: "Correct the payload", "修正载荷";
    correct_todo: "Applies this payload instead; other held messages of the event are then compared with what came here.",
        "改用此载荷应用；该事件的其他待处理消息随后会与这条原消息比对。";
    correct_apply: "Apply corrected", "应用修正后的载荷";
    discard: "Discard", "丢弃";
    discard_todo: "For what was done by hand, or needs nothing: no copy of the event will be applied.",
        "适用于已手工处理或无需处理的消息：该事件的任何副本都不会再被应用。";
    discard_conflict_todo: "The version that was applied stays; this message goes.", "保留已应用的版本，移除本消息。";
    dismiss_todo: "This message goes.", "移除本消息。";
    note: "Why (for those who ask later)", "理由（供日后查询）";
    retry_chosen: "Try chosen again", "重试所选";
    discard_chosen: "Discard chosen", "丢弃所选";
    retry_all: "Try all {} again", "全部重试（{}）";
    retry_all_todo: "For when the cause is mended: the service takes them from the table.", "适用于原因已排除的情况：服务会从表中逐一取出处理。";
    choose: "Choose message {}", "选择消息 {}";
    choose_all: "Choose all", "全选";
    read_only: "This page is read-only. To decide here, set admin.operator_token in the configuration.",
        "本页面为只读。如需在此操作，请在配置中设置 admin.operator_token。";
    log_in_to_decide: "Log in as an operator to decide.", "以操作员身份登录后即可处理。";

    did_applied: "Applied.", "已应用。";
    did_duplicate: "It was applied before, and is no longer held.", "此前已应用，不再暂存。";
    did_not_correct: "Its event was applied or settled before; this correction was not applied.", "该事件此前已应用或处理过，本次修正未生效。";
    did_held: "Still held: {}", "仍待处理：{}";
    did_hand_over: "A running service that has an applier for it tries it now.", "将由支持该类型的服务实例立即尝试。";
    did_refuse: "Not possible: {}", "无法执行：{}";
    did_fail: "The database did not answer as it should: {}. Do the same again: nothing is done twice.",
        "数据库未正常响应：{}。请重复同样的操作：不会重复生效。";
    did_discard: "Discarded; no copy of its event will be applied.", "已丢弃，该事件的副本不会再被应用。";
    did_dismiss: "Discarded.", "已丢弃。";
    say_why: "Nothing was changed: say why.", "未做任何更改：请填写理由。";
    did_before: "Discarded. Its event was applied or settled before: if you did by hand what it wanted, that happened twice.",
        "已丢弃。但该事件此前已应用或处理过：如果你又手工处理了一次，则重复生效。";
    has_changed: "Nothing was changed: since you looked, somebody else did something with it, or it failed in another way. Look at it again.",
        "未做任何更改：自您查看后，他人已处理过该消息，或其失败原因已变化。请重新查看。";
    did_gone: "It was no longer held.", "该消息已不在暂存中。";
    did_gone_meanwhile: "It is no longer held: its event was applied meanwhile, or somebody else decided. If you did by hand what it wanted, that may have happened twice: look the event up.",
        "该消息已不在待处理中：其事件刚刚已应用，或已由他人处理。如果你已手工处理，则可能重复生效，请查询该事件。";
    did_schedule: "They are due now; the service tries them.", "已全部到期，服务正在尝试。";
    did_pause: "Paused; running services follow within two seconds.", "已暂停，运行中的服务将在两秒内生效。";
    did_resume: "It goes on; running services follow within two seconds.", "已恢复，运行中的服务将在两秒内生效。";
    unknown_subject: "Nothing was changed: there is no {}.", "未做任何更改：不存在 {}。";
    did_nothing: "It was so already.", "状态未变。";
    goes_on: "It takes long, and goes on by itself: look again what became of it.", "耗时较长，将在后台继续，请稍后查看结果。";
    did_not_begin: "Not begun: the others took long. Try again.", "未开始：其他消息耗时较长，请重试。";
    nothing_chosen: "Choose at least one message.", "请至少选择一条消息。";
    result: "Result", "结果";
    back: "Back", "返回";

    search_lead: "Was it applied? Enter an event's id.", "事件是否已应用？请输入事件 ID。";
    event_id: "Event id", "事件 ID";
    search: "Look up", "查询";
    yes_applied: "Applied", "已应用";
    yes_corrected: "Applied with a corrected payload", "已按修正后的载荷应用";
    yes_settled: "Settled by hand", "已人工处理";
    is_unclear: "Not known whether it took effect", "不确定是否生效";
    not_yet: "Not applied, but held", "未应用，待处理";
    not_known: "Not applied", "未应用";
    not_known_more: "No event with this id was applied, and none is held. It may still be in its queue, or have been forgotten. Ids are compared byte by byte.",
        "没有应用过该 ID 的事件，也没有待处理的消息。它可能仍在队列中，或记录已清除。ID 按字节逐一比较。";
    applied_at: "applied at", "应用时间";
    by_message: "by message", "来自消息";
    message_id: "its id at the queue", "队列中的消息 ID";
    occurred_at: "occurred at", "发生时间";
    digest: "digest", "摘要";
    history: "History", "历史";
    still_held: "Held messages of it", "该事件的待处理消息";
    perhaps_more: "These are the first; there may be more.", "仅显示前若干条，可能还有更多。";

    apply_again: "Apply again", "再次应用";
    differs: "The payload is meant to differ from what was applied", "此载荷有意与当时应用的不同";
    apply_again_todo: "For when its statement was wrong, once for each reason. What it changed then stays, and is yours to take back first. Its messages to others have the keys they had, so that nobody acts on them twice.",
        "适用于当时的语句有误，每个理由只应用一次。当时的更改保持不变，请先自行撤回。发往其他系统的消息沿用原幂等键，不会重复生效。";
    yes_again: "Applied again", "已再次应用";
    did_apply_again: "applied again", "再次应用";
    again_unknown: "The answer was lost: {}. Apply it again for exactly this reason, and nothing is done twice: {}",
        "未收到结果：{}。请用完全相同的理由再次应用，不会重复生效：{}";
    again_unclear: "Not known whether it took effect: {}. Look into your tables before you do it again.",
        "不确定是否生效：{}。再次应用前请核对业务表。";
    did_again_before: "Nothing was changed: it was applied again before for this reason.", "未做任何更改：此前已因该理由再次应用。";

    activity_lead: "Who did what, when, and why.", "谁在何时做了什么，以及原因。";
    all_of_cause: "all of a cause", "某一原因的全部消息";
    nothing_done: "Nobody has decided anything yet.", "暂无人工操作。";
    when: "When", "时间";
    who: "Who", "人员";
    what: "What", "操作";
    did_paused: "paused", "暂停";
    did_resumed: "resumed", "恢复";
    did_retried: "tried again", "重试";
    did_settled: "discarded", "丢弃";
    did_dismissed: "discarded", "丢弃";
    did_forget: "given up for its age", "因过期而删除";
    did_corrected: "corrected", "修正";
    did_unsent: "gave up sending", "放弃发送";

    your_name: "Your name", "你的姓名";
    your_name_more: "It stands beside what you decide.", "将记录在你的操作旁。";
    token: "Token", "令牌";
    token_more: "admin.operator_token of the configuration, or admin.token to read only.",
        "配置中的 admin.operator_token；只读可用 admin.token。";
    wrong_token: "This token is not known.", "令牌无效。";
    too_many: "Too many wrong tokens just now; wait a few seconds.", "错误次数过多，请稍候几秒。";
    need_log_in: "Log in to go on.", "请先登录。";
    forged: "The form is from an earlier session, or from another site. Load the page again.", "表单来自之前的会话或其他网站，请重新加载页面。";
    not_found: "There is no such page.", "页面不存在。";
    no_longer_held: "This message is no longer held: it was applied, or somebody decided.", "该消息已不在暂存中：已被应用，或已有人处理。";
    no_longer_unsent: "This message does not wait any more: it was sent, or given up.", "该消息已不在等待：已发送或已放弃。";
    database_away: "The database did not answer: {}", "数据库未响应：{}";

    seconds: "{} s", "{} 秒";
    minutes: "{} min", "{} 分钟";
    hours: "{} h", "{} 小时";
    days: "{} d", "{} 天";
    ago: "{} ago", "{}前";
    in_time: "in {}", "{}后";
    long: "a long time", "很久";

    malformed: "Not an event", "不是事件";
    malformed_todo: "Ask the producer, or correct the queue's envelope in the configuration and try again.", "请联系生产方，或修正配置中该队列的 envelope 后重试。";
    conflict: "Same id, another payload", "ID 相同但载荷不同";
    conflict_todo: "The first version stands. If the new one is right, correct your own tables, then discard it; if not, discard it.",
        "以先到的版本为准。若新版本才正确，请先修正业务表再丢弃；否则直接丢弃。";
    rejected: "Refused for good", "被明确拒绝";
    rejected_todo: "A value does not fit, or the applier refused it. Mend the table or applier and try again, or open a message and correct its payload.",
        "某个值不符合要求，或处理逻辑拒绝了它。请修正表结构或处理逻辑后重试，或打开单条消息修正其载荷。";
    past_horizon: "Too old to know", "过旧，无法判断";
    past_horizon_todo: "It may have been applied before, and that was forgotten. Look into your tables first.",
        "它可能已被应用，但记录已清除。请先核对业务表。";
    unclear: "Perhaps applied", "可能已应用";
    unclear_todo: "A statement committed by itself. Look into your tables whether it took effect.", "某条语句自行提交了事务。请核对业务表确认是否生效。";
    in_hand: "Being corrected", "修正中";
    in_hand_todo: "Somebody corrected its payload, and that did not work either. Correct it again, or discard it.",
        "有人修正过其载荷，但仍未成功。请再次修正或丢弃。";
    given_up: "Failed for too long", "失败时间过长";
    given_up_todo: "Mend the cause, then try all again.", "排除原因后全部重试。";
    failing: "Failing, tried again", "失败，重试中";
    failing_todo: "Tried again by itself, with longer and longer pauses. When the cause is mended you need not wait: try all again.",
        "系统会以逐渐延长的间隔自动重试。原因排除后可立即全部重试，无需等待。";
    unknown_type: "No applier for its type", "没有对应的处理逻辑";
    unknown_type_todo: "Declare an applier for the type, or add it to ignored_event_types and discard the messages already held.",
        "请为该类型声明 applier；或将其加入 ignored_event_types，并丢弃这里已有的消息。";
    type_closed: "Its type is closed", "该类型暂停处理";
    type_closed_todo: "The last events of its type failed. They follow by themselves when it works again.",
        "该类型最近的事件都失败了，恢复后会自动继续。";
    type_paused: "Its type is paused", "该类型已被暂停";
    type_paused_todo: "Somebody paused it. They follow by themselves when it is resumed.", "有人暂停了该类型，恢复后会自动继续。";
    crowded: "Waiting its turn", "排队等待";
    crowded_todo: "Its type has more events than can be applied in time. Nothing needs to be done.", "该类型的事件过多，暂时来不及处理。无需操作。";
    suspect: "Delivered often, outcome unknown", "多次投递，结果未知";
    suspect_todo: "It may be what ends the process: it is tried alone. See the log.", "它可能导致进程退出，将单独尝试。请查看日志。";
    drained: "Saved at a stop", "停机时保存";
    drained_todo: "The service ended before its turn. It follows by itself.", "服务停止前未轮到它，之后会自动继续。";
}

/// The texts for a header `Accept-Language`: the language that the browser likes best of those that there are.
pub fn texts_for(accept_language: &str) -> &'static Texts {
    let liking = |entry: &str| {
        let (tag, quality) = entry.split_once(';').unwrap_or((entry, "q=1"));
        let quality = quality.trim().strip_prefix("q=").and_then(|text| text.parse().ok());
        (tag.trim().to_ascii_lowercase(), quality.unwrap_or(0.0_f32))
    };
    let likings: Vec<_> = accept_language.split(',').map(liking).collect();
    let likes = |language: &str| {
        let of = likings.iter().filter(|(tag, _)| tag.split('-').next() == Some(language));
        of.map(|(_, quality)| *quality).fold(0.0, f32::max)
    };
    if likes("zh") > likes("en") { &CHINESE } else { &ENGLISH }
}

/// A text with its placeholders replaced, in their order.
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
    fn each_text_is_there_in_each_language_with_the_same_places() {
        let is_chinese = |text: &str| text.chars().any(|c| ('\u{4e00}'..'\u{9fff}').contains(&c));
        for (name, english, chinese) in ALL {
            assert!(!english.is_empty() && !is_chinese(english), "{name}");
            let needs_none = *name == "language";
            assert!(is_chinese(chinese) || needs_none, "{name}");
            let places = |text: &str| text.matches("{}").count();
            assert_eq!(places(english), places(chinese), "{name}");
        }
    }

    #[test]
    fn the_browser_chooses_the_language() {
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
