//! The times of a cron expression.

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

/// A cron expression in a time zone.
pub(super) struct Cron(Crontab);

impl Cron {
    /// Parses the fields of a schedule. The error names the field of the spec.
    pub(super) fn parse(schedule: &str, time_zone: Option<&str>) -> Result<Self, String> {
        let zone = time_zone.unwrap_or("UTC");
        // The library would also read an offset or a further cron field here.
        if zone.contains(' ') || cronexpr::parse_crontab(&format!("* * * * * {zone}")).is_err() {
            return Err(format!(
                "spec.timeZone {zone:?} is unknown. Use an IANA name, such as Europe/Berlin."
            ));
        }
        let expanded = ABBREVIATIONS.iter().find(|(short, _)| *short == schedule.trim());
        let fields = expanded.map_or(schedule, |(_, long)| long).split_ascii_whitespace();
        // A CronJob also accepts `?`, and names in lower case.
        let fields = fields.map(|it| if it == "?" { "*".to_owned() } else { it.to_uppercase() });
        let fields = Vec::from_iter(fields);
        if fields.len() != 5 {
            return Err(format!(
                "spec.schedule {schedule:?} must have five fields (minute, hour, day of month, \
                 month, day of week), but has {}. There is no field for seconds.",
                fields.len()
            ));
        }
        cronexpr::parse_crontab(&format!("{} {zone}", fields.join(" "))).map(Self).map_err(
            |error| {
                // The first lines repeat the input, and the last one points into it.
                let error = error.to_string();
                let detail =
                    error.lines().last().unwrap_or_default().trim_start_matches([' ', '^']);
                format!("spec.schedule {schedule:?} is invalid: {detail}.")
            },
        )
    }

    /// Returns the first time after `time`, if there is one within four years.
    pub(super) fn next(&self, time: Timestamp) -> Option<Timestamp> {
        self.0.find_next(time).ok().map(|next| next.timestamp())
    }

    /// Returns the last time after `since` that is not after `now`. It bisects, because a schedule
    /// that was suspended may have missed very many times.
    pub(super) fn last(&self, since: Timestamp, now: Timestamp) -> Option<Timestamp> {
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
