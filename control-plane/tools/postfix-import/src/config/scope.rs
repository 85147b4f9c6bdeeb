//! The parameters as one service sees them: its overrides, then `main.cf`, then the defaults.
use super::{Postfix, Service, Setting, Tables, defaults::default, expansion::expand, syntax_error, words};
use crate::report::{Origin, Report};

#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) postfix: &'a Postfix<'a>,
    pub(crate) report: &'a Report,
    service: Option<&'a Service>,
}

/// A parameter with its expanded value.
#[derive(Debug, Clone)]
pub(crate) struct Parameter {
    pub(crate) origin: Origin,
    pub(crate) value: String,
}

impl<'a> Scope<'a> {
    pub(super) fn new(postfix: &'a Postfix<'a>, service: Option<&'a Service>) -> Self {
        Self { postfix, report: &postfix.report, service }
    }

    /// Returns the scope of a service in the same configuration.
    pub(crate) fn of(self, service: Option<&'a Service>) -> Self {
        Self { service, ..self }
    }

    pub(crate) fn is_chrooted(self) -> bool {
        let default = || self.get("compatibility_level").value == "0";
        self.service.is_some_and(|service| service.is_chrooted.unwrap_or_else(default))
    }

    fn setting(self, name: &str) -> Option<&'a Setting> {
        let own = self.service.and_then(|service| service.overrides.get(name));
        own.or_else(|| self.postfix.settings.get(name))
    }

    fn unexpanded(self, name: &str) -> &'a str {
        match (self.setting(name), self.postfix.derived.get(name)) {
            (Some(setting), _) => &setting.value,
            (None, Some(derived)) => derived,
            (None, None) => default(name),
        }
    }

    /// Expands a value, or returns what is wrong with it.
    pub(crate) fn expand(self, value: &str) -> Result<String, &'static str> {
        expand(value, &|name| {
            let origin = self.setting(name).map(|setting| setting.origin.clone());
            self.postfix.variables.borrow_mut().extend(origin);
            self.unexpanded(name)
        })
    }

    pub(crate) fn get(self, name: &str) -> Parameter {
        let origin = match self.setting(name) {
            Some(setting) => setting.origin.clone(),
            None => Origin::new("main.cf", 0, name),
        };
        let value = self.expand(self.unexpanded(name)).unwrap_or_else(|why| {
            let failure = syntax_error(&origin, &format!("{name} {why}"));
            self.postfix.failure.borrow_mut().get_or_insert(failure);
            String::new()
        });
        let value = value.trim_ascii().to_owned();
        Parameter { origin, value }
    }

    /// Like [`Self::get`], and reports the parameter as translated into `target` unless it is empty.
    pub(crate) fn take(self, name: &str, target: &str) -> Parameter {
        let parameter = self.get(name);
        match parameter.value.as_str() {
            "" => self.report.not_needed(&parameter.origin, "It is empty."),
            _ => self.report.translated(&parameter.origin, target),
        }
        parameter
    }

    /// Opens the tables that a parameter lists, and reports it like [`Self::take`].
    pub(crate) fn tables(self, name: &str, target: &str) -> Tables {
        let parameter = self.take(name, target);
        Tables::open(self.postfix, &parameter.origin, &parameter.words())
    }

    /// Whether a domain in this feature's tables also stands for its subdomains.
    pub(crate) fn matches_subdomains(self, feature: &str) -> bool {
        let note = "It decides which names also cover their subdomains.";
        let features = self.get("parent_domain_matches_subdomains");
        self.report.translated(&features.origin, note);
        features.words().contains(&feature)
    }
}

impl Parameter {
    pub(crate) fn words(&self) -> Vec<&str> {
        words(&self.value)
    }

    pub(crate) fn is_yes(&self) -> bool {
        self.value.eq_ignore_ascii_case("yes")
    }

    /// Returns a time in seconds. `default_unit` is the suffix that a bare number has.
    pub(crate) fn seconds(&self, default_unit: char) -> Option<u64> {
        let number = self.value.trim_end_matches(char::is_alphabetic);
        let unit = self.value.get(number.len()..)?.chars().next();
        let factor = match unit.unwrap_or(default_unit) {
            's' => 1,
            'm' => 60,
            'h' => 3600,
            'd' => 86_400,
            'w' => 604_800,
            _ => return None,
        };
        Some(u64::from(number.parse::<u32>().ok()?) * factor)
    }
}
