//! The transaction fields of the produce form: the transactional id, how long each transaction lasts and how it ends.

use klar_inspect::{ProducerPlan, TransactionalPlan};

use super::number::number;

/// Milliseconds a transaction may last before it commits or aborts: a day.
const LASTS_MOST_MS: u64 = 86_400_000;

/// Shares of the transactions that abort, as `one in so many`, in the order they are offered.
pub const ABORTS: [(u32, &str); 5] = [
    (0, "none"),
    (10, "one in 10"),
    (4, "one in 4"),
    (2, "every other one"),
    (1, "all"),
];

/// How a transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Ends {
    /// The producer commits or aborts it after some time.
    #[default]
    ByItself,
    /// Somebody commits or aborts it, or nobody does.
    ByHand,
}

/// What is typed and chosen about transactions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionsForm {
    pub on: bool,
    /// `transactional.id`; empty is the producer's name.
    pub id: String,
    /// `transaction.timeout.ms`.
    pub timeout: String,
    pub ends: Ends,
    /// Milliseconds each one lasts that ends by itself.
    pub lasts: String,
    /// One of so many aborts; 0 is none.
    pub aborts_one_in: u32,
}

impl Default for TransactionsForm {
    fn default() -> Self {
        TransactionsForm {
            on: false,
            id: String::new(),
            timeout: "60000".to_owned(),
            ends: Ends::ByItself,
            lasts: "1000".to_owned(),
            aborts_one_in: 0,
        }
    }
}

impl TransactionsForm {
    /// What this producer is to send in transactions.
    ///
    /// # Errors
    /// The field that is wrong, and why.
    pub fn plan(&self, producer: ProducerPlan) -> Result<TransactionalPlan, String> {
        let id = match self.id.trim() {
            "" => producer.name.clone(),
            id => id.to_owned(),
        };
        Ok(TransactionalPlan {
            transactional_id: id,
            timeout_ms: self.timeout_ms()?,
            ends_after_ms: match self.ends {
                Ends::ByItself => Some(self.lasts_ms()?),
                Ends::ByHand => None,
            },
            aborts_one_in: match self.ends {
                Ends::ByItself => self.aborts_one_in,
                Ends::ByHand => 0,
            },
            producer,
        })
    }

    fn timeout_ms(&self) -> Result<i32, String> {
        let most = i32::MAX.unsigned_abs().into();
        let typed = number("Timeout", &self.timeout, 1..=most)?;
        Ok(i32::try_from(typed).expect("checked against its largest value"))
    }

    fn lasts_ms(&self) -> Result<u32, String> {
        let typed = number("Lasts", &self.lasts, 1..=LASTS_MOST_MS)?;
        Ok(u32::try_from(typed).expect("a day has fewer milliseconds"))
    }

    /// The coordinator aborts each transaction before the producer would end it.
    pub fn outlasts_timeout(&self) -> bool {
        let typed = (self.lasts_ms(), self.timeout_ms());
        self.ends == Ends::ByItself
            && matches!(typed, (Ok(lasts), Ok(timeout)) if i64::from(lasts) >= i64::from(timeout))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn producer() -> ProducerPlan {
        ProducerPlan {
            name: "shop".into(),
            topic: "orders".into(),
            key: None,
            value: None,
            headers: Vec::new(),
            settings: Default::default(),
            rate: 10.0,
            count: None,
        }
    }

    #[test]
    fn one_that_ends_by_hand_neither_ends_nor_aborts_by_itself() {
        let mut form = TransactionsForm {
            aborts_one_in: 4,
            ..TransactionsForm::default()
        };
        let plan = form.plan(producer()).unwrap();
        assert_eq!(plan.transactional_id, "shop");
        assert_eq!((plan.ends_after_ms, plan.aborts_one_in), (Some(1_000), 4));
        form.ends = Ends::ByHand;
        form.id = " shop-3 ".into();
        let plan = form.plan(producer()).unwrap();
        assert_eq!(plan.transactional_id, "shop-3");
        assert_eq!((plan.ends_after_ms, plan.aborts_one_in), (None, 0));
    }

    #[test]
    fn refusals_name_the_field() {
        let refusal = |change: &dyn Fn(&mut TransactionsForm)| {
            let mut form = TransactionsForm::default();
            change(&mut form);
            form.plan(producer()).unwrap_err()
        };
        assert!(refusal(&|form| form.timeout = "0".into()).starts_with("Timeout:"));
        assert!(refusal(&|form| form.timeout = "3000000000".into()).starts_with("Timeout:"));
        assert!(refusal(&|form| form.lasts = "a while".into()).starts_with("Lasts:"));
    }

    #[test]
    fn it_is_known_when_the_coordinator_comes_first() {
        let mut form = TransactionsForm::default();
        assert!(!form.outlasts_timeout());
        form.lasts = "60000".into();
        assert!(form.outlasts_timeout());
        form.ends = Ends::ByHand;
        assert!(!form.outlasts_timeout());
    }
}
