//! Applies the alarm command of the log, which lists, raises or disarms alarms (etcd:
//! `apply/backend.go`). A change goes to the table in memory and to the system rows of the store.

use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType};

use crate::apply_events::ApplyEvent;
use crate::outcome::ApplyResult;
use crate::{Response, StateMachine, system_rows};

/// Executes an alarm request. The response lists the alarms that were requested, raised or
/// disarmed. Raising an alarm that is already active lists it too, whereas disarming one that is
/// not active lists nothing.
pub(super) fn apply(machine: &mut StateMachine, request: &AlarmRequest) -> ApplyResult {
    let target = AlarmMember {
        member_id: request.member_id,
        alarm: request.alarm,
    };
    let alarms = match AlarmAction::try_from(request.action) {
        Ok(AlarmAction::Get) => machine.tables.alarms.read().list(request.alarm),
        Ok(AlarmAction::Activate) if request.alarm == AlarmType::None as i32 => Vec::new(),
        Ok(AlarmAction::Activate) => {
            set_alarm(machine, &target, true);
            vec![target]
        }
        Ok(AlarmAction::Deactivate) if set_alarm(machine, &target, false) => vec![target],
        Ok(AlarmAction::Deactivate) | Err(_) => Vec::new(),
    };
    Ok(machine.respond(Response::Alarm { alarms }))
}

/// Raises or disarms an alarm. Returns false if nothing changed.
fn set_alarm(machine: &mut StateMachine, target: &AlarmMember, raise: bool) -> bool {
    let kind = target.alarm;
    let member = target.member_id;
    let mut alarms = machine.tables.alarms.write();
    let changed = if raise {
        alarms.raise(kind, member)
    } else {
        alarms.disarm(kind, member)
    };
    if !changed {
        return false;
    }

    // The checks that each command must pass have their own copy of the active alarms.
    machine
        .admission
        .update_from_alarms(&alarms, &machine.tables);
    drop(alarms);

    let name = system_rows::alarm_name(kind, member);
    let alarm = target.alarm().as_str_name();
    let from = format!("{member:x}");
    let mut txn = machine.writer.begin();
    if raise {
        tracing::warn!(alarm, from, "alarm raised");
        txn.put_system(&name, &[]);
    } else {
        tracing::warn!(alarm, from, "alarm disarmed");
        txn.delete_system(&name);
    }
    txn.commit();

    // The event tells the node's background tasks about the change.
    machine.unpublished.push(ApplyEvent::AlarmsChanged);
    true
}
