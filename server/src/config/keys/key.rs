//! The description of one key: its value type, its default, and how its value is parsed.

use std::fmt;

/// Apache ZooKeeper reads most numbers in `zoo.cfg` as 32-bit integers.
pub(crate) const INT_MAX: i64 = i32::MAX as i64;

/// A flag of `zoo.cfg`, for which Apache ZooKeeper accepts only `true` and `false`.
pub(crate) const FLAG: ValueType = ValueType::Flag(OnInvalidBool::Refused);
/// A flag that is `false` unless it is `true`, as with Java's `Boolean.getBoolean`.
pub(crate) const OPT_IN: ValueType = ValueType::Flag(OnInvalidBool::False);
pub(crate) const HOST: &str = "a host name or an IP address";
pub(crate) const PORT: (i64, i64, &str) = (1, 65_535, "port");

/// Declares a table of keys.
macro_rules! keys {
    ($($name:ident = $key:expr;)*) => {
        $(pub(crate) static $name: Key = $key;)*

        /// The keys of this table, in the order of `zab-server --keys`.
        pub(crate) static ALL: &[&Key] = &[$(&$name),*];
    };
}
pub(crate) use keys;

/// A supported configuration key.
#[derive(Debug)]
pub(crate) struct Key {
    /// The name in `zoo.cfg`.
    pub(crate) name: &'static str,
    /// The Java system property from which Apache ZooKeeper reads the setting, if any.
    pub(crate) property: Option<&'static str>,
    /// The values that the key accepts.
    pub(crate) value_type: ValueType,
    /// The value that applies if the key is not set.
    pub(crate) default: Default,
    /// The description for `zab-server --keys`, in Markdown. It must be clear without the other
    /// rows.
    pub(crate) description: &'static str,
}

/// The values that a key accepts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ValueType {
    /// An integer in a range.
    Number(Number),
    /// `true` or `false`.
    Flag(OnInvalidBool),
    /// Text, with a description of the valid values that can follow "expected".
    Text(&'static str),
    /// Text that error messages must not quote, with a description of the valid values.
    Secret(&'static str),
}

/// The handling of a flag value that is neither `true` nor `false`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnInvalidBool {
    /// The value is an error.
    Refused,
    /// The value means `false`, as for a Java system property.
    False,
    /// The value means `true`.
    True,
}

/// The range and syntax of an integer value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Number {
    /// The minimum value.
    pub(crate) min: i64,
    /// The maximum value.
    pub(crate) max: i64,
    /// The unit, for messages.
    pub(crate) unit: &'static str,
    /// The accepted syntax.
    pub(crate) syntax: NumberSyntax,
    /// The handling of a value below `min`.
    pub(crate) on_underflow: OnUnderflow,
}

/// The syntax of an integer value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NumberSyntax {
    /// Decimal, like Java's `Integer.parseInt`.
    Decimal,
    /// Decimal, hexadecimal (`0x…`, `#…`) or octal (`0…`), like Java's `Integer.decode`. Used for
    /// system properties.
    Decoded,
}

/// The handling of a number below the minimum. All variants but `Refused` mirror Apache ZooKeeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnUnderflow {
    /// The value is invalid.
    Refused,
    /// The minimum is used.
    UseMin,
    /// The default is used.
    UseDefault,
    /// The default is used for -1, and the minimum for any other value.
    UseMinOrDefaultForMinusOne,
}

/// The default of a key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Default {
    /// A fixed number.
    Number(i64),
    /// A fixed flag value.
    Flag(bool),
    /// A fixed text.
    Text(&'static str),
    /// A default that depends on other settings or on the host, described for `zab-server --keys`.
    Described(&'static str),
    /// No default: the key is required.
    Required,
    /// No default: the key is optional.
    Unset,
}

impl Key {
    pub(crate) const fn new(
        name: &'static str,
        value_type: ValueType,
        default: Default,
        description: &'static str,
    ) -> Self {
        Self { name, property: None, value_type, default, description }
    }

    pub(crate) const fn number(
        name: &'static str,
        (min, max, unit): (i64, i64, &'static str),
        default: Default,
        description: &'static str,
    ) -> Self {
        let (syntax, on_underflow) = (NumberSyntax::Decimal, OnUnderflow::Refused);
        let number = Number { min, max, unit, syntax, on_underflow };
        Self::new(name, ValueType::Number(number), default, description)
    }

    /// Sets the handling of a number below the minimum, which is refused by default.
    pub(crate) const fn on_underflow(mut self, on_underflow: OnUnderflow) -> Self {
        if let ValueType::Number(number) = &mut self.value_type {
            number.on_underflow = on_underflow;
        }
        self
    }

    /// Sets the Java system property of the key.
    pub(crate) const fn property(mut self, property: &'static str) -> Self {
        self.property = Some(property);
        self
    }

    /// Sets the Java system property of the key, and accepts the number syntax of
    /// `Integer.getInteger`.
    pub(crate) const fn decoded(mut self, property: &'static str) -> Self {
        if let ValueType::Number(number) = &mut self.value_type {
            number.syntax = NumberSyntax::Decoded;
        }
        self.property(property)
    }

    /// Whether the value must stay out of logs and responses.
    pub(crate) fn is_secret(&self) -> bool {
        matches!(self.value_type, ValueType::Secret(_))
    }

    /// Whether an invalid number stops the server. If the key is a Java system property, the
    /// default applies instead, as with `Integer.getInteger`.
    pub(crate) fn refuses_invalid_number(&self) -> bool {
        self.property.is_none()
    }

    /// Returns the environment variable for the key. For example, `dataLogDir` is
    /// `ZAB_DATA_LOG_DIR`.
    ///
    /// An underscore replaces each dot, and precedes each upper-case letter that follows a
    /// lower-case letter or a digit. A leading `zab.` is dropped.
    pub(crate) fn variable(&self) -> String {
        variable(self.name)
    }

    /// Returns a description of the valid values, for error messages.
    pub(crate) fn expected(&self) -> String {
        match self.value_type {
            ValueType::Number(Number { min, max, unit, .. }) => {
                format!("an integer from {min} to {max} ({unit})")
            }
            ValueType::Flag(_) => "true or false".to_owned(),
            ValueType::Text(expected) | ValueType::Secret(expected) => expected.to_owned(),
        }
    }
}

/// Returns the environment variable for the key named `key`. See [`Key::variable`].
pub(crate) fn variable(key: &str) -> String {
    let mut name = "ZAB_".to_owned();
    let mut is_after_lowercase = false;
    for letter in key.strip_prefix("zab.").unwrap_or(key).chars() {
        if letter == '.' {
            name.push('_');
        } else {
            if letter.is_ascii_uppercase() && is_after_lowercase {
                name.push('_');
            }
            name.push(letter.to_ascii_uppercase());
        }
        is_after_lowercase = letter.is_ascii_lowercase() || letter.is_ascii_digit();
    }
    name
}

impl Number {
    /// Parses `text`. Returns `None` if it is not a number or exceeds `max`. The caller handles
    /// values below `min`.
    pub(crate) fn parse(&self, text: &str) -> Option<i64> {
        self.parse_unbounded(text).filter(|number| *number <= self.max)
    }

    /// Whether `text` is a number in the range, or a lower one that has a meaning.
    pub(crate) fn accepts(&self, text: &str) -> bool {
        let has_meaning = |number| number >= self.min || self.on_underflow != OnUnderflow::Refused;
        self.parse(text).is_some_and(has_meaning)
    }

    /// Returns `max` if `text` asks for a larger amount. A port is not an amount.
    pub(crate) fn capped(&self, text: &str) -> Option<i64> {
        let is_above = self.parse_unbounded(text).is_some_and(|number| number > self.max);
        (is_above && !self.unit.starts_with("port")).then_some(self.max)
    }

    fn parse_unbounded(&self, text: &str) -> Option<i64> {
        let (is_negative, digits) = match text.as_bytes().first()? {
            b'-' => (true, &text[1..]),
            b'+' => (false, &text[1..]),
            _ => (false, text),
        };
        let (digits, radix) = match self.syntax {
            NumberSyntax::Decimal => (digits, 10),
            NumberSyntax::Decoded => radix(digits),
        };
        // `from_str_radix` would accept a second sign.
        if !digits.starts_with(|digit: char| digit.is_digit(radix)) {
            return None;
        }
        let number = i64::from_str_radix(digits, radix).ok()?;
        Some(if is_negative { -number } else { number })
    }
}

fn radix(digits: &str) -> (&str, u32) {
    for prefix in ["0x", "0X", "#"] {
        if let Some(digits) = digits.strip_prefix(prefix) {
            return (digits, 16);
        }
    }
    match digits.strip_prefix('0') {
        Some(digits) if !digits.is_empty() => (digits, 8),
        _ => (digits, 10),
    }
}

/// Formats the value type for `zab-server --keys`.
impl fmt::Display for ValueType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(Number { min, max: INT_MAX, unit, .. }) => {
                write!(f, "{min} or more ({unit})")
            }
            Self::Number(Number { min, max, unit, .. }) => {
                write!(f, "{min} to {max} ({unit})")
            }
            Self::Flag(_) => f.write_str("true or false"),
            Self::Text(expected) | Self::Secret(expected) => f.write_str(expected),
        }
    }
}

/// Formats the default for `zab-server --keys`.
impl fmt::Display for Default {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Flag(flag) => write!(f, "{flag}"),
            Self::Text(text) => write!(f, "`{text}`"),
            Self::Described(text) => f.write_str(text),
            Self::Required => f.write_str("required"),
            Self::Unset => Ok(()),
        }
    }
}
