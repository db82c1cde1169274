//! `SessionOpened`, `SessionExpired`, `SessionsEnded`, `ResultsForgotten` (FOLD-S1).
use crate::fold::Stage;
use crate::state::keys::{self, letter};
use crate::state::values::{
    EndedSession, EndedValue, ForgottenValue, NonceValue, SessionUserValue, SessionValue,
};
use crate::state::{ended_until, session_user, value};
use crate::view::{Keyspace, Read, ViewError};
use dfs_wire::v1;

pub(crate) fn opened(stage: &mut Stage<'_>, opened: &v1::SessionOpened) -> Result<(), ViewError> {
    let session = SessionValue {
        actor: opened.actor.clone(),
        client_nonce: opened.client_nonce.clone(),
        opened_lsn: stage.lsn,
        opened_log_time_us: stage.log_time_us,
    };
    let key = keys::control(letter::SESSION, &[opened.session]);
    stage.put(Keyspace::Control, &key, Some(&session))?;
    if let Some(uid) = opened.uid {
        let key = keys::control(letter::SESSION_USER, &[opened.session]);
        stage.put(Keyspace::Control, &key, Some(&SessionUserValue { uid }))?;
    }
    let nonce = NonceValue {
        session: opened.session,
    };
    stage.put(
        Keyspace::Control,
        &keys::nonce(&opened.client_nonce),
        Some(&nonce),
    )?;
    stage.count_id(opened.session)
}

/// Removes the session and its slots. From now on, its requests are refused.
pub(crate) fn expired(
    stage: &mut Stage<'_>,
    expired: &v1::SessionExpired,
) -> Result<(), ViewError> {
    let key = keys::control(letter::SESSION, &[expired.session]);
    let Some(session) = value::<SessionValue>(&stage.read(), &key)? else {
        return Ok(());
    };
    stage.put::<()>(Keyspace::Control, &key, None)?;
    stage.put::<()>(Keyspace::Control, &keys::nonce(&session.client_nonce), None)?;
    if stage.is_overlay() {
        return Ok(());
    }
    remove_slots(stage, expired.session)
}

/// Removes the results of a session, and the row that says whose they are.
fn remove_slots(stage: &mut Stage<'_>, session: u64) -> Result<(), ViewError> {
    let user = session_user(&stage.read(), session)?;
    if user.is_some() {
        let key = keys::control(letter::SESSION_USER, &[session]);
        stage.put::<()>(Keyspace::Control, &key, None)?;
    }
    let (from, to) = keys::slots(session);
    let slots: Result<Vec<_>, _> = stage.read().scan(Keyspace::Slots, &from, &to).collect();
    for (key, _) in slots? {
        stage.put::<()>(Keyspace::Slots, &key, None)?;
    }
    Ok(())
}

/// Ends sessions. Their nonces and slots remain, so that a retry finds its result.
pub(crate) fn ended(stage: &mut Stage<'_>, m: &v1::SessionsEnded) -> Result<(), ViewError> {
    let mut ended = EndedValue {
        log_time_us: stage.log_time_us,
        sessions: Vec::new(),
    };
    for session in &m.sessions {
        let key = keys::control(letter::SESSION, &[*session]);
        let Some(value) = value::<SessionValue>(&stage.read(), &key)? else {
            continue;
        };
        stage.put::<()>(Keyspace::Control, &key, None)?;
        ended.sessions.push(EndedSession {
            session: *session,
            client_nonce: value.client_nonce,
        });
    }
    if ended.sessions.is_empty() || stage.is_overlay() {
        return Ok(());
    }
    let key = keys::control(letter::ENDED, &[stage.lsn]);
    stage.put(Keyspace::Control, &key, Some(&ended))
}

pub(crate) fn forgotten(stage: &mut Stage<'_>, m: v1::ResultsForgotten) -> Result<(), ViewError> {
    if stage.is_overlay() {
        return Ok(()); // plans do not use results
    }
    let until_lsn = m.until_lsn.min(stage.lsn - 1);
    let ended: Result<Vec<_>, _> = ended_until(&stage.read(), until_lsn).collect();
    for (lsn, ended) in ended? {
        for EndedSession {
            session,
            client_nonce,
        } in &ended.sessions
        {
            remove_slots(stage, *session)?;
            let key = keys::nonce(client_nonce);
            let named = value::<NonceValue>(&stage.read(), &key)?;
            if named.is_some_and(|named| named.session == *session) {
                stage.put::<()>(Keyspace::Control, &key, None)?;
            }
        }
        let key = keys::control(letter::ENDED, &[lsn]);
        stage.put::<()>(Keyspace::Control, &key, None)?;
    }
    let forgotten = ForgottenValue { lsn: until_lsn };
    stage.put(Keyspace::Control, &[letter::FORGOTTEN], Some(&forgotten))
}
