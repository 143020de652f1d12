//! The text and the statements of a program's files, as `outline.py` reports them.

use serde::Deserialize;

use super::{Observations, Site};

/// A site is the number of its file times this, plus the number of its line.
const LINES_PER_FILE: Site = 1 << 24;

/// A file of which some line has run.
#[derive(Debug, Deserialize)]
pub(super) struct File {
    /// The lines, with their indentation.
    lines: Vec<String>,
    /// In the order of the file. Comments, docstrings, and declarations such as `global` have none.
    statements: Vec<Statement>,
}

/// A simple statement, or the head of a block. Its numbers are those of lines, and 0 means none.
#[derive(Debug, Deserialize)]
pub(crate) struct Statement {
    first: u32,
    last: u32,
    /// The head of the enclosing block.
    parent: u32,
    /// The `if` before an `elif` or an `else`, or the `try` before an `except`.
    follows: u32,
    pub(crate) kind: Kind,
    /// The variables and attributes that the statement reads, and those that it assigns or changes.
    pub(crate) reads: Vec<String>,
    pub(crate) writes: Vec<String>,
    /// Those of these names that aren't local variables.
    pub(crate) state: Vec<String>,
    /// The keys of its dicts and its keyword arguments, each with the names that its value reads, and whether that
    /// value has a call.
    pub(crate) fields: Vec<(String, Vec<String>, bool)>,
    /// In a test such as `kind == "read"`, a key for its left side, and its strings.
    tested: Option<String>,
    pub(crate) texts: Vec<String>,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    /// `def` or `class`
    Definition,
    /// `if`, `elif`, `while`, `case`, or `except`
    Test,
    /// `for`
    Loop,
    /// `return`, `continue`, `break`, or `raise`
    Jump,
    /// `with`, `try`, or `match`, whose block always runs.
    Frame,
    /// `else` or `finally`, for which Python reports no line.
    Label,
    Plain,
}

/// The site of line 0 of a site's file.
pub(crate) fn file_of(site: Site) -> Site {
    site - site % LINES_PER_FILE
}

/// The number of a site's line.
pub(crate) fn number_of(site: Site) -> u32 {
    (site % LINES_PER_FILE) as u32
}

impl Observations {
    /// The text of any line, with its indentation.
    pub(crate) fn text(&self, site: Site) -> &str {
        let index = (number_of(site) as usize).wrapping_sub(1);
        self.files.get(&file_of(site)).and_then(|it| it.lines.get(index)).map_or("", |it| it)
    }

    /// The name of a site's file.
    pub(crate) fn file_name(&self, site: Site) -> &str {
        self.places.range(file_of(site)..).next().map_or("", |(_, it)| &it.line.file)
    }

    /// The statements in a site's file. Each is named by the site of its first line.
    pub(crate) fn statements(&self, site: Site) -> impl Iterator<Item = (Site, &Statement)> {
        let statements = self.files.get(&file_of(site)).into_iter().flat_map(|it| &it.statements);
        statements.map(move |it| (file_of(site) + Site::from(it.first), it))
    }

    /// The statement that a line belongs to.
    pub(crate) fn statement(&self, site: Site) -> Option<(Site, &Statement)> {
        let (all, number) = (&self.files.get(&file_of(site))?.statements, number_of(site));
        let statement = all[..all.partition_point(|it| it.first <= number)].last()?;
        let head = file_of(site) + Site::from(statement.first);
        (number <= statement.last).then_some((head, statement))
    }

    /// All lines of a statement.
    pub(crate) fn lines_of(&self, head: Site) -> impl Iterator<Item = Site> + use<> {
        let last = self.statement(head).map_or(0, |(_, it)| it.last);
        head..=file_of(head) + Site::from(last)
    }

    /// The head of the block that a statement is in.
    pub(crate) fn parent(&self, head: Site) -> Option<Site> {
        earlier(head, self.statement(head)?.1.parent)
    }

    /// The earlier branch that an `elif`, an `else`, or an `except` continues.
    pub(crate) fn branch_before(&self, head: Site) -> Option<Site> {
        earlier(head, self.statement(head)?.1.follows)
    }

    /// Whether a statement tests the type of a message: the program compares the same expression
    /// with a type that every node knows.
    pub(crate) fn is_dispatch(&self, head: Site) -> bool {
        let Some((_, Statement { tested: tested @ Some(_), .. })) = self.statement(head) else {
            return false;
        };
        let is_known = |text: &String| ["init", "read", "broadcast"].contains(&text.as_str());
        self.statements(head).any(|(_, it)| it.tested == *tested && it.texts.iter().any(is_known))
    }
}

/// The site of an earlier line in the same file. So a walk through blocks ends, whatever a node reports.
fn earlier(site: Site, number: u32) -> Option<Site> {
    (1..number_of(site)).contains(&number).then(|| file_of(site) + Site::from(number))
}
