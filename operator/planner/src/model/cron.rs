//! The times of a cron expression, as a CronJob reads it.
//!
//! The library differs from a CronJob in the meaning of steps, and in when it combines the two day
//! fields. It therefore gets each field as `*` or as a list of numbers, where both agree.

use cronexpr::Crontab;
use jiff::Timestamp;

/// The abbreviations that a CronJob accepts.
const ABBREVIATIONS: [(&str, &str); 7] = [
    ("@hourly", "0 * * * *"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@weekly", "0 0 * * 0"),
    ("@monthly", "0 0 1 * *"),
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
];

/// The range of a field, and the names of its values from the lowest one.
struct Field {
    min: usize,
    max: usize,
    names: &'static str,
}

const FIELDS: [Field; 5] = [
    Field { min: 0, max: 59, names: "" },
    Field { min: 0, max: 23, names: "" },
    Field { min: 1, max: 31, names: "" },
    Field { min: 1, max: 12, names: "JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC" },
    Field { min: 0, max: 6, names: "SUN MON TUE WED THU FRI SAT" },
];

impl Field {
    /// Returns `text` as the library must get it. A day matches if either day field matches, unless
    /// one of them has an item that is `*` or `?` without a step above 1.
    fn expand(&self, text: &str) -> String {
        let items = text.split(',').filter(|item| !item.is_empty());
        // The library reads its own extensions, such as `L`, and explains all errors.
        let items = items.map(|item| self.expand_item(item).unwrap_or_else(|| item.to_owned()));
        let mut items = Vec::from_iter(items);
        // The library looks for the asterisk only at the start.
        items.sort_by_key(|item| item != "*");
        if items.is_empty() { text.to_owned() } else { items.join(",") }
    }

    fn expand_item(&self, item: &str) -> Option<String> {
        let (range, step) = match item.split_once('/') {
            Some((range, step)) => (range, Some(step.parse().ok().filter(|step| *step > 0)?)),
            None => (item, None),
        };
        let (first, last) = match (range, range.split_once('-'), step) {
            ("*" | "?", _, None | Some(1)) => return Some("*".to_owned()),
            ("*" | "?", ..) => (self.min, self.max),
            (_, Some((first, last)), _) => (self.value(first)?, self.value(last)?),
            (_, None, Some(_)) => self.value(range).map(|first| (first, self.max.max(first)))?,
            (_, None, None) => self.value(range).map(|value| (value, value))?,
        };
        let values = (first..=last).step_by(step.unwrap_or(1)).map(|value| value.to_string());
        (first <= last).then(|| Vec::from_iter(values).join(","))
    }

    fn value(&self, text: &str) -> Option<usize> {
        let named = self.names.split_whitespace().position(|name| name == text);
        // The library also accepts 7 for Sunday.
        let number = text.parse().ok().filter(|number| *number <= self.max.max(7));
        named.map(|index| self.min + index).or(number)
    }
}

/// A cron expression in a time zone.
pub(crate) struct Cron(Crontab);

impl Cron {
    /// Parses the fields `schedule` and `timeZone` of the object at `path`. The error names the
    /// field, and has no full stop.
    pub(crate) fn parse(
        path: &str,
        schedule: &str,
        time_zone: Option<&str>,
    ) -> Result<Self, String> {
        let zone = time_zone.unwrap_or("UTC");
        // The library would also read an offset or a further cron field here.
        if zone.contains(' ') || cronexpr::parse_crontab(&format!("* * * * * {zone}")).is_err() {
            return Err(format!(
                "{path}.timeZone {zone:?} is unknown. Use an IANA name, such as Europe/Berlin"
            ));
        }
        let expanded = ABBREVIATIONS.iter().find(|(short, _)| *short == schedule.trim());
        let fields = expanded.map_or(schedule, |(_, long)| long).split_ascii_whitespace();
        let fields = Vec::from_iter(fields.map(str::to_uppercase));
        if fields.len() != FIELDS.len() {
            return Err(format!(
                "{path}.schedule {schedule:?} must have five fields (minute, hour, day of month, \
                 month, day of week), but has {}. There is no field for seconds",
                fields.len()
            ));
        }
        let fields = Vec::from_iter(FIELDS.iter().zip(fields).map(|(it, text)| it.expand(&text)));
        cronexpr::parse_crontab(&format!("{} {zone}", fields.join(" "))).map(Self).map_err(
            |error| {
                // The first lines repeat the input, and the last one points into it.
                let error = error.to_string();
                let detail =
                    error.lines().last().unwrap_or_default().trim_start_matches([' ', '^']);
                format!("{path}.schedule {schedule:?} is invalid: {detail}")
            },
        )
    }

    /// Returns the first time after `time`, if there is one within four years.
    pub(crate) fn next(&self, time: Timestamp) -> Option<Timestamp> {
        self.0.find_next(time).ok().map(|next| next.timestamp())
    }

    /// Returns the last time after `since` that is not after `now`. It bisects, because a schedule
    /// that was suspended may have missed very many times.
    pub(crate) fn last(&self, since: Timestamp, now: Timestamp) -> Option<Timestamp> {
        let due_after = |time| self.next(time).filter(|next| *next <= now);
        let (mut last, mut none_after) = (due_after(since)?, now);
        while let Some(following) = due_after(last) {
            let middle = following + none_after.duration_since(following) / 2;
            match due_after(middle) {
                Some(later) => last = later,
                None => (last, none_after) = (following, middle),
            }
        }
        Some(last)
    }
}
