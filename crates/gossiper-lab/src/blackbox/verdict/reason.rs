//! A reason for a verdict, as a value. The results have it as text, and the last screen shows parts of it.

use std::fmt;

/// The subject of a reason, as far as the last screen treats it in its own way.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Topic {
    #[default]
    Other,
    /// A node's process has ended. The reason for the run's early end says the same, with the node's stderr.
    Exit,
    /// The run has ended before its time.
    EarlyEnd,
    /// The list of the values that are lost by Maelstrom's rule.
    LostValues,
    /// How many values each node lacks. `total` is the sentence without the nodes.
    LackingNodes { total: String },
    /// The headline of the story about a value that a node lacks.
    Loss { value: u32, node: usize },
}

/// Lines of a node's stderr.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Quote {
    /// The words that lead to the lines, such as "Its last lines of stderr:".
    pub(crate) introduction: Option<String>,
    pub(crate) lines: Vec<String>,
}

/// One reason.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Reason {
    pub(crate) topic: Topic,
    /// One or more whole sentences.
    pub(crate) text: String,
    pub(crate) quote: Option<Quote>,
}

impl Reason {
    pub(crate) fn about(topic: Topic, text: String) -> Self {
        Self { topic, text, quote: None }
    }
}

impl From<String> for Reason {
    fn from(text: String) -> Self {
        Self::about(Topic::Other, text)
    }
}

impl From<&str> for Reason {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

#[cfg(test)]
impl PartialEq<&str> for Reason {
    fn eq(&self, text: &&str) -> bool {
        self.quote.is_none() && self.text == *text
    }
}

/// The reason as `results.json` has it.
impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        let Some(Quote { introduction, lines }) = &self.quote else { return Ok(()) };
        if let Some(introduction) = introduction {
            write!(f, " {introduction}")?;
        }
        lines.iter().try_for_each(|line| write!(f, "\n{line}"))
    }
}
