//! Tests the times of cron expressions, which maintenance windows and backups share.

use jiff::Timestamp;
use planner::crd::spec::Rollout;
use planner::plan::window::{closed, problem};
use serde_json::json;

use crate::world::World;

/// Returns a window without a duration, which is always closed until its next time.
fn rollout(schedule: &str, zone: &str) -> Rollout {
    let window = json!({ "schedule": schedule, "timeZone": zone, "durationMinutes": 0 });
    serde_json::from_value(json!({ "windows": [window] })).unwrap()
}

fn next(schedule: &str, zone: &str, after: Timestamp) -> Option<Timestamp> {
    closed(&rollout(schedule, zone), after).unwrap().until
}

fn assert_next(rows: &[(&str, &str, &str, &str)]) {
    for (schedule, zone, after, expected) in rows {
        let [after, expected] = [after, expected].map(|it| format!("{it}Z").parse().unwrap());
        assert_eq!(next(schedule, zone, after), Some(expected), "{schedule} in {zone}");
    }
}

#[test]
fn search_ends_where_the_clock_changes_by_other_than_an_hour() {
    assert_next(&[
        ("0 3 * 4 SUN", "Australia/Lord_Howe", "2027-01-01T00:00", "2027-04-03T16:30"),
        ("45 1 * 4 SUN", "Australia/Lord_Howe", "2027-04-03T14:45", "2027-04-03T15:15"),
        ("* 2 * 10 SUN", "Australia/Lord_Howe", "2027-05-01T00:00", "2027-10-02T15:30"),
        ("50 3 26 9 *", "Pacific/Chatham", "2027-05-01T00:00", "2027-09-25T14:05"),
        ("0 2 31 10 *", "Antarctica/Troll", "2027-10-31T00:00", "2027-10-31T02:00"),
        // Samoa had no 30 December in 2011.
        ("0 0 30 12 *", "Pacific/Apia", "2011-12-01T00:00", "2012-12-29T10:00"),
    ]);
}

#[test]
fn last_days_match_in_december() {
    assert_next(&[
        ("0 3 L * *", "UTC", "2027-12-01T00:00", "2027-12-31T03:00"),
        ("0 3 L 12 *", "UTC", "2027-01-01T00:00", "2027-12-31T03:00"),
        ("0 3 * * 6L", "UTC", "2027-12-01T00:00", "2027-12-25T03:00"),
        ("0 3 * dec sunl", "UTC", "2027-01-01T00:00", "2027-12-26T03:00"),
    ]);
}

/// 4 January 2027 is a Monday.
#[test]
fn range_of_weekdays_or_months_may_pass_the_last_one() {
    assert_next(&[
        ("0 3 * * SAT-SUN", "UTC", "2027-01-04T00:00", "2027-01-09T03:00"),
        ("0 3 * * SAT-SUN", "UTC", "2027-01-09T03:00", "2027-01-10T03:00"),
        ("0 3 * * 6-0", "UTC", "2027-01-10T03:00", "2027-01-16T03:00"),
        ("0 3 * * SUN-SUN", "UTC", "2027-01-04T00:00", "2027-01-10T03:00"),
        ("0 3 * * FRI-MON", "UTC", "2027-01-04T00:00", "2027-01-04T03:00"),
        ("0 3 * * FRI-MON/2", "UTC", "2027-01-08T03:00", "2027-01-10T03:00"),
        ("0 3 1 NOV-FEB *", "UTC", "2027-01-04T00:00", "2027-02-01T03:00"),
        ("0 3 1 NOV-FEB *", "UTC", "2027-02-04T00:00", "2027-11-01T03:00"),
    ]);
}

#[test]
fn zone_in_the_schedule_is_refused_with_the_field_for_it() {
    for schedule in ["CRON_TZ=Europe/Berlin 0 3 * * *", "TZ=UTC @daily", "0 3 * * * Asia/Tokyo"] {
        let message = problem(&rollout(schedule, "UTC"), Timestamp::UNIX_EPOCH).unwrap().message();
        assert!(message.contains("belongs in spec.rollout.windows[0].timeZone"), "{message}");
    }
}

/// The model starts on 15 January 2027, at 08:00 UTC.
#[test]
fn zone_that_is_not_an_iana_name_keeps_its_meaning_and_gets_a_warning() {
    for (zone, expected, advice) in [
        ("GMT+8", "15T11:00", Some("Etc/GMT+8 to keep these times, or Etc/GMT-8 for UTC+08")),
        ("UTC-3", "16T00:00", Some("Etc/GMT-3 to keep these times, or Etc/GMT+3 for UTC-03")),
        ("+08:00", "15T19:00", Some("Etc/GMT-8 to keep")),
        ("UTC0", "16T03:00", Some("Etc/GMT+0 to keep these times)")),
        ("GMT+5:30", "15T08:30", Some("the name of your zone")),
        ("CET-1CEST,M3.5.0,M10.5.0/3", "16T02:00", Some("the name of your zone")),
        ("Etc/GMT+8", "15T11:00", None),
        ("GMT+0", "16T03:00", None),
        ("EST5EDT", "16T08:00", None),
        ("europe/berlin\n", "16T02:00", None),
    ] {
        let window = json!({ "schedule": "0 3 * * *", "timeZone": zone, "durationMinutes": 1 });
        let mut world = World::new(json!({ "rollout": { "windows": [window] } }));
        world.reconcile(usize::MAX);
        let (start, expected) = (world.timestamp(0), format!("2027-01-{expected}:00Z"));
        assert_eq!(next("0 3 * * *", zone, start), expected.parse().ok(), "{zone}");
        let warning = world.condition("SpecWarning").map(|it| it.message.as_str());
        assert_eq!(warning.is_some(), advice.is_some(), "{zone}: {warning:?}");
        if let Some((warning, advice)) = warning.zip(advice) {
            assert!(warning.contains(&expected) && warning.contains(advice), "{warning}");
            for name in advice.split(' ').filter(|word| word.starts_with("Etc/")).take(1) {
                assert_eq!(next("0 3 * * *", name, start), expected.parse().ok(), "{name}");
            }
        }
    }
}

/// Compares the search with a test of each minute.
mod properties {
    use jiff::civil::DateTime;
    use jiff::tz::{self, TimeZone};
    use jiff::{SignedDuration, ToSpan as _};
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    /// An item of a field, and the same as a plain list.
    type Item = (String, String);

    fn numbers(min: usize, max: usize, names: &'static str) -> BoxedStrategy<Item> {
        let value = min..=max.max(7);
        let parts = (0..6_u8, value.clone(), value, 1..=max + 2, any::<bool>());
        let item = move |(kind, one, other, step, is_named): (u8, usize, usize, usize, bool)| {
            let (first, last) = (one.min(other), one.max(other));
            let name = |value: usize| {
                let name = names.split_whitespace().nth(value - min).filter(|_| is_named);
                name.map_or(value.to_string(), str::to_owned)
            };
            let (text, range, step) = match kind {
                0 if step == 1 => return ("?/1".to_owned(), "*".to_owned()),
                0 => (format!("*/{step}"), min..=max, step),
                1 => (format!("{}/{step}", name(one)), one..=max.max(one), step),
                2 => (format!("{}-{}/{step}", name(first), name(last)), first..=last, step),
                3 => (format!("{}-{}", name(first), name(last)), first..=last, 1),
                _ => (name(one), one..=one, 1),
            };
            (text, Vec::from_iter(range.step_by(step).map(|it| it.to_string())).join(","))
        };
        parts.prop_map(item).boxed()
    }

    fn field(item: impl Strategy<Value = Item>, any_weight: u32) -> impl Strategy<Value = Item> {
        let list = prop::collection::vec(item, 1..4).prop_map(|items| {
            let (texts, lists): (Vec<_>, Vec<_>) = items.into_iter().unzip();
            (texts.join(","), lists.join(","))
        });
        prop_oneof![any_weight => Just(("*".to_owned(), "*".to_owned())), 4 => list]
    }

    fn schedule() -> impl Strategy<Value = Item> {
        let extension = |pattern: &'static str| pattern.prop_map(|it| (it.clone(), it));
        let day = prop_oneof![numbers(1, 31, ""), extension("L|([1-9]|[12][0-9]|3[01])W")];
        let weekday = prop_oneof![
            numbers(0, 6, "sun mon tue wed thu fri sat"),
            extension("([0-7]|FRI)(L|#[1-5])")
        ];
        let month = numbers(1, 12, "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec");
        let time = (field(numbers(0, 59, ""), 1), field(numbers(0, 23, ""), 2));
        (time, field(day, 8), field(month, 12), field(weekday, 8)).prop_map(
            |((minute, hour), day, month, weekday)| {
                let (texts, lists): (Vec<_>, Vec<_>) =
                    [minute, hour, day, month, weekday].into_iter().unzip();
                (texts.join(" "), lists.join(" "))
            },
        )
    }

    fn is_day(item: &str, clock: DateTime) -> bool {
        let last = clock.days_in_month();
        let Some(day) = item.strip_suffix('W') else { return item == "L" && clock.day() == last };
        let day: i8 = day.parse().unwrap();
        let weekday = |day| clock.with().day(day).build().unwrap().weekday().to_monday_one_offset();
        let nearest = (1..=last).filter(|it| weekday(*it) <= 5).min_by_key(|it| it.abs_diff(day));
        day <= last && nearest == Some(clock.day())
    }

    fn is_weekday(item: &str, clock: DateTime) -> bool {
        let item = item.replace("FRI", "5");
        let (number, week) = item.split_at(1);
        let is_in_week = match week.strip_prefix('#') {
            Some(nth) => nth.parse() == Ok((clock.day() + 6) / 7),
            None => week.is_empty() || clock.day() + 7 > clock.days_in_month(),
        };
        is_in_week && number.parse::<i8>().unwrap() % 7 == clock.weekday().to_sunday_zero_offset()
    }

    /// Whether a schedule of plain lists has the time `clock`.
    fn matches(list: &str, clock: DateTime) -> bool {
        let fields = Vec::from_iter(list.split(' ').map(|it| Vec::from_iter(it.split(','))));
        let is_any = |field: usize| fields[field].contains(&"*");
        let has = |field: usize, value: i8| fields[field].iter().any(|it| it.parse() == Ok(value));
        let day = is_any(2) || has(2, clock.day()) || fields[2].iter().any(|it| is_day(it, clock));
        let weekday = is_any(4) || fields[4].iter().any(|it| is_weekday(it, clock));
        let others = [(0, clock.minute()), (1, clock.hour()), (3, clock.month())];
        others.into_iter().all(|(field, value)| is_any(field) || has(field, value))
            && if is_any(2) || is_any(4) { day && weekday } else { day || weekday }
    }

    /// Checks `next` against each of the `steps` after `start`, which are whole minutes.
    fn check((text, list): &Item, name: &str, zone: &TimeZone, start: Timestamp, steps: Steps) {
        let mut expected = next(text, name, start);
        for time in start.series(steps.minutes.minutes()).skip(1).take(steps.count) {
            let (is_next, matches) =
                (expected == Some(time), matches(list, zone.to_datetime(time)));
            assert_eq!(is_next, matches, "{text} in {name} at {time}, not {expected:?}");
            if is_next {
                expected = next(text, name, time);
            }
        }
    }

    #[derive(Clone, Copy)]
    struct Steps {
        minutes: i64,
        count: usize,
    }

    fn zones() -> Vec<String> {
        tz::db().available().map(|name| name.to_string()).collect()
    }

    /// Returns a time shortly before the first change of the clock after `day`, or that day.
    fn before_change(zone: &TimeZone, day: i64, minutes: i64) -> Timestamp {
        let day = Timestamp::from_second(day * 86_400).unwrap();
        let change = zone.following(day).next().map_or(day, |it| it.timestamp());
        Timestamp::from_second((change.as_second() / 60 - minutes) * 60).unwrap()
    }

    /// The days from 2010 to 2045, since 1970. Zone files list the changes only up to 2037.
    const DAYS: std::ops::Range<i64> = 14_610..27_500;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 8, ..ProptestConfig::default() })]

        #[test]
        fn search_ends_in_every_zone_and_finds_a_later_time(schedule in schedule(), day in DAYS) {
            for name in zones() {
                let start = before_change(&tz::db().get(&name).unwrap(), day, 90);
                prop_assert!(next(&schedule.0, &name, start).is_none_or(|next| next > start));
            }
        }

        #[test]
        fn search_agrees_with_stepping_by_minutes_across_a_change_of_the_clock(
            cases in prop::collection::vec((schedule(), select(zones()), DAYS, 1..240_i64), 12),
            unusual in select(&["Australia/Lord_Howe", "Pacific/Chatham", "Antarctica/Troll",
                "America/Santiago", "America/Havana", "Africa/Casablanca"][..]),
        ) {
            for (schedule, name, day, minutes) in &cases {
                for name in [name.as_str(), unusual] {
                    let zone = tz::db().get(name).unwrap();
                    let start = before_change(&zone, *day, *minutes);
                    check(schedule, name, &zone, start, Steps { minutes: 1, count: 480 });
                }
            }
        }

        #[test]
        fn search_agrees_with_stepping_by_days(
            cases in prop::collection::vec((schedule(), DAYS), 12),
        ) {
            for ((text, list), day) in cases {
                let daily = |it: String| format!("0 0 {}", it.splitn(3, ' ').last().unwrap());
                let start = Timestamp::UNIX_EPOCH + SignedDuration::from_hours(day * 24);
                let steps = Steps { minutes: 24 * 60, count: 400 };
                check(&(daily(text), daily(list)), "UTC", &TimeZone::UTC, start, steps);
            }
        }
    }
}
