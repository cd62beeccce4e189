//! The meaning of a JAAS section: users, a login, or a Kerberos service.

use secrecy::{ExposeSecret as _, SecretString};

use super::syntax::{JaasError, Module, Sections, parse};
use crate::digest::{Login, Passwords};

/// A parsed JAAS file.
#[derive(Debug, Default)]
pub struct Jaas {
    sections: Sections,
    warning: Option<JaasError>,
}

/// One section of a JAAS file.
///
/// A value is expanded only when it is used, so a section for another program may refer to
/// properties that only a JVM has.
#[derive(Clone, Copy)]
pub struct Section<'a> {
    modules: &'a [Module],
    properties: &'a dyn Fn(&str) -> Option<String>,
}

/// The options of a `Krb5LoginModule` that an acceptor needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosLogin {
    /// The line of the module.
    pub line: usize,
    /// The value of `principal`.
    pub principal: Option<String>,
    /// The value of `keyTab`.
    pub keytab: Option<String>,
}

impl Jaas {
    /// Parses the text of a JAAS file.
    ///
    /// # Errors
    ///
    /// Fails on a syntax error or a repeated section.
    pub fn parse(text: &str) -> Result<Self, JaasError> {
        parse(text).map(|(sections, warning)| Self { sections, warning })
    }

    /// Returns the first mistake that leaves the file usable, but can hide a user or a section.
    #[must_use]
    pub fn warning(&self) -> Option<&JaasError> {
        self.warning.as_ref()
    }

    /// Returns a section, unless it is missing or empty. `properties` looks up `${name}`.
    pub fn section<'a>(
        &'a self,
        name: &str,
        properties: &'a dyn Fn(&str) -> Option<String>,
    ) -> Option<Section<'a>> {
        let modules = self.sections.get(name).filter(|modules| !modules.is_empty())?;
        Some(Section { modules, properties })
    }
}

impl Section<'_> {
    /// Returns the `user_<name>` options of all modules.
    ///
    /// # Errors
    ///
    /// Fails if a value refers to an undefined property.
    pub fn passwords(&self) -> Result<Passwords, JaasError> {
        let mut passwords = Passwords::default();
        for module in self.modules {
            for name in module.options.keys() {
                if let Some(user) = name.strip_prefix("user_")
                    && let Some(password) = self.option(module, name)?
                {
                    passwords.insert(user, password.expose_secret());
                }
            }
        }
        Ok(passwords)
    }

    /// Returns the first module's `username` and `password` that has both.
    ///
    /// # Errors
    ///
    /// Fails if a value refers to an undefined property.
    pub fn login(&self) -> Result<Option<Login>, JaasError> {
        for module in self.modules {
            if let Some(user) = self.option(module, "username")?
                && let Some(password) = self.option(module, "password")?
            {
                return Ok(Some(Login::new(user.expose_secret(), password.expose_secret())));
            }
        }
        Ok(None)
    }

    /// Returns the section's Kerberos modules.
    ///
    /// # Errors
    ///
    /// Fails if a value refers to an undefined property.
    pub fn kerberos_logins(&self) -> Result<Vec<KerberosLogin>, JaasError> {
        let modules = self.modules.iter().filter(|it| it.class.ends_with(".Krb5LoginModule"));
        let login = |module: &Module| {
            let text = |name| -> Result<_, JaasError> {
                Ok(self.option(module, name)?.map(|value| value.expose_secret().to_owned()))
            };
            let (principal, keytab) = (text("principal")?, text("keyTab")?);
            Ok(KerberosLogin { line: module.line, principal, keytab })
        };
        modules.map(login).collect()
    }

    fn option(&self, module: &Module, name: &str) -> Result<Option<SecretString>, JaasError> {
        let Some((value, line)) = module.options.get(name) else { return Ok(None) };
        // The error omits the property's name, which may be part of a password that has `${`.
        let expanded =
            expand_properties(value.expose_secret(), self.properties).ok_or_else(|| JaasError {
                line: *line,
                problem: format!(
                    "the value of {name:?} refers to a ${{property}} that is undefined or empty; \
                 define it with -D in SERVER_JVMFLAGS"
                ),
            })?;
        Ok(Some(expanded.into()))
    }
}

/// Replaces each `${name}`. As in Java, `${/}` is a slash and `${{...}}` stays as it is.
/// Returns `None` if a property is undefined.
#[must_use]
pub fn expand_properties(
    value: &str,
    properties: &dyn Fn(&str) -> Option<String>,
) -> Option<String> {
    let (mut expanded, mut rest) = (String::new(), value);
    while let Some((before, after)) = rest.split_once("${") {
        let verbatim = after.starts_with('{');
        let Some((name, after)) = after.split_once(if verbatim { "}}" } else { "}" }) else {
            break;
        };
        match name {
            _ if verbatim => expanded.push_str(&rest[..rest.len() - after.len()]),
            "/" => expanded.extend([before, "/"]),
            _ => expanded.extend([before, &properties(name)?]),
        }
        rest = after;
    }
    expanded.push_str(rest);
    // An unset variable in a start script must not become an empty password.
    (value.is_empty() || !expanded.is_empty()).then_some(expanded)
}
