//! Histories that a property has found to fail, each as short as it can be.

use planner::crd::spec::Mode;

use crate::happenings::Happening::{
    self, ActOnMixedLook, ActOnOldLook, Blind, Crash, Delete, Forget, ForgetRecord, Hide, Image,
    Log, Look, Maintain, Nonce, Pass, Pool, Reconcile, Voters, Wipe, Zones,
};
use crate::properties::{replay, try_bad_image};
use crate::world::Hidden;

const PLAN: Happening = Reconcile(usize::MAX);

#[test]
fn bad_image_and_a_crash_while_it_forms() {
    let look = ActOnMixedLook(3, vec![Hidden::Volumes]);
    replay(3, &[PLAN, Forget(5), Image(0), look, Pass(1), Crash(1, 5), PLAN]);
}

#[test]
fn bad_image_and_a_pause_while_it_forms() {
    let forming = [PLAN, Pass(2), Crash(2, 14), Image(0), PLAN];
    let paused = [Maintain(Mode::Paused), Pass(2), Delete(0), PLAN, Pass(2)];
    replay(3, &[forming, paused].concat());
}

#[test]
fn bad_image_and_a_stop_while_it_forms() {
    let stop = Maintain(Mode::Stopped);
    replay(3, &[PLAN, Forget(2), Pass(3), Image(0), PLAN, stop, Pass(1), PLAN, Pass(2)]);
}

#[test]
fn bad_image_and_a_crash_of_the_first_server_while_it_forms() {
    let look = ActOnMixedLook(3, vec![Hidden::Volumes]);
    replay(3, &[PLAN, Forget(5), Image(0), look, Pass(1), Crash(0, 5), PLAN, Pass(1)]);
}

#[test]
fn bad_image_is_all_that_a_stop_leaves_of_a_founding() {
    let stop = Maintain(Mode::Stopped);
    replay(3, &[PLAN, Forget(2), Pass(3), Image(0), PLAN, stop, Pass(1), PLAN, Pass(4)]);
}

#[test]
fn servers_have_formed_it_and_its_record_is_still_open() {
    let look = ActOnMixedLook(3, vec![Hidden::Volumes]);
    replay(5, &[PLAN, Forget(5), Image(1), look, Pass(1), Crash(0, 5), PLAN, PLAN, Pass(1)]);
}

#[test]
fn one_pod_is_all_that_is_left_of_the_good_revision() {
    let lost = [Forget(0), Forget(7), Wipe("/rollout"), Forget(3)];
    try_bad_image(3, 0, &[lost, [Delete(1), Forget(6), Forget(3), Pass(12)]].concat());
}

/// The model was wrong: its StatefulSets kept their version when their pods became ready.
#[test]
fn a_look_from_before_the_first_pod_is_acted_on_in_a_rollout() {
    let rolling = [PLAN, Look, Pass(6), Image(0), PLAN, Pass(10), PLAN];
    replay(3, &[&rolling[..], &[Pass(1), Delete(1), ActOnOldLook, Pass(2)]].concat());
}

#[test]
fn all_templates_have_a_bad_image_and_one_pod_is_still_to_come() {
    let look = ActOnMixedLook(4, vec![Hidden::Pods]);
    replay(3, &[PLAN, Image(1), Forget(5), look, PLAN, PLAN, Delete(0), Pass(2)]);
}

#[test]
fn the_only_voter_is_on_a_bad_image_when_table_and_status_are_lost() {
    let forming = [PLAN, Image(1), ActOnMixedLook(2, vec![Hidden::Pods]), Pass(2), PLAN];
    replay(1, &[forming, [Pass(5), PLAN, Forget(5), Pass(2), Wipe("/rollout")]].concat());
}

#[test]
fn the_first_quorum_falls_as_a_bad_image_comes_and_the_table_is_lost() {
    let formed = [Voters(5), PLAN, Forget(5), Pass(4), Crash(0, 5), Image(0)];
    let edited = [Delete(0), PLAN, Pass(2), Nonce(0), PLAN, Image(1)];
    let look = ActOnMixedLook(1, vec![Hidden::Volumes]);
    let lost = [PLAN, Forget(7), Pass(1), Maintain(Mode::Stopped), look, Pass(2)];
    replay(3, &[formed, edited, lost].concat());
}

#[test]
fn objects_are_lost_while_a_pool_changes() {
    let grown = [PLAN, Pass(4), Voters(3), Nonce(0), Pass(1), Pass(1), PLAN, Pass(5), PLAN];
    let pooled = [PLAN, Pool(2, &["a", "far"]), PLAN, PLAN, Forget(7), Pass(1)];
    let emptied = [Pool(0, &[]), Pass(1), PLAN, Forget(10)];
    replay(1, &[&grown[..], &pooled, &emptied].concat());
}

#[test]
fn only_volumes_are_left_to_tell_what_was_good() {
    let unread = [Hide(Hidden::Record, true), Wipe(""), Forget(4), Hide(Hidden::Objects, true)];
    let lost = [Forget(6), Delete(2), Crash(1, 5), Forget(6), Pass(5), Delete(1), Pass(6)];
    try_bad_image(3, 0, &[&unread[..], &lost].concat());
}

#[test]
fn zones_change_while_an_ensemble_is_stopped_that_nobody_saw_serve() {
    let look = |seconds| ActOnMixedLook(seconds, vec![Hidden::Volumes]);
    let stopped = [Blind(true), PLAN, Maintain(Mode::Stopped), Pass(4), PLAN, look(1)];
    replay(3, &[&stopped[..], &[Forget(2), Zones(&["a", "d", "c"]), look(3)]].concat());
}

#[test]
fn only_the_table_says_that_it_has_served() {
    replay(1, &[PLAN, Pass(4), Delete(0), PLAN, ForgetRecord, Log(true)]);
}

#[test]
fn bad_image_and_a_short_stop_before_anything_runs() {
    let (stop, start) = (Maintain(Mode::Stopped), Maintain(Mode::Running));
    replay(3, &[PLAN, Image(0), Pass(2), PLAN, stop, PLAN, start, Pass(2), PLAN, Pass(5)]);
}

#[test]
fn a_pod_on_a_bad_image_is_seen_with_the_answer_of_its_successor() {
    let bad = [Image(0), PLAN, ActOnMixedLook(2, vec![Hidden::Record]), Image(2), PLAN];
    let look = ActOnMixedLook(3, vec![Hidden::Pods]);
    replay(3, &[bad, [Pass(1), PLAN, Maintain(Mode::Stopped), look, Pass(2)]].concat());
}

#[test]
fn a_look_from_before_a_new_beginning_is_acted_on() {
    let hide = |is_hidden| Hide(Hidden::Volumes, is_hidden);
    let old = [Reconcile(2), hide(true), Voters(3), Look, hide(false)];
    let anew = [PLAN, PLAN, ActOnMixedLook(4, vec![Hidden::Volumes]), ActOnOldLook];
    replay(1, &[&old[..], &anew].concat());
}

#[test]
fn the_table_is_lost_as_an_observer_goes_and_voters_come() {
    let pooled = [Look, PLAN, Pool(1, &["a", "far"]), Pass(4), PLAN, ActOnOldLook, Pass(5), PLAN];
    let look = ActOnMixedLook(1, vec![Hidden::Pods]);
    let restarted = [PLAN, Nonce(0), Hide(Hidden::Volumes, true), PLAN, look];
    let lost = [Pool(0, &[]), Pass(3), Voters(3), Forget(0), Forget(0), Forget(5)];
    replay(1, &[&pooled[..], &restarted, &lost].concat());
}
