//! The links that `topology` gives the nodes.

use std::fmt;
use std::str::FromStr;

use gossiper_lab::recording::Links;
use gossiper_lab::topology::Topology;

/// A topology, as the user names it.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Shape {
    Named(Topology),
    /// The neighbors of each node. A node that is left out has no neighbors.
    Given(Links),
    /// The nodes get no `topology` request.
    None,
}

impl Shape {
    /// The neighbors of each of these nodes, by index.
    pub(super) fn links(&self, names: &[String]) -> Result<Option<Vec<Vec<usize>>>, String> {
        let links = match self {
            Self::Named(topology) => return Ok(Some(topology.neighbors(names.len()))),
            Self::None => return Ok(None),
            Self::Given(links) => links,
        };
        let place = |name: &String| {
            names.iter().position(|node| node == name).ok_or_else(|| {
                let (first, last) = (&names[0], &names[names.len() - 1]);
                format!("the topology names {name}, but the nodes are {first} to {last}")
            })
        };
        let mut all = vec![Vec::new(); names.len()];
        for (name, near) in links {
            all[place(name)?] = near.iter().map(place).collect::<Result<_, _>>()?;
        }
        Ok(Some(all))
    }
}

impl FromStr for Shape {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "none" => Ok(Self::None),
            _ if text.starts_with('{') => {
                serde_json::from_str(text).map(Self::Given).map_err(|_| {
                    r#"write each node's neighbors like this: {"n1":["n2"],"n2":["n1"]}"#.into()
                })
            }
            _ => text.parse().map(Self::Named).map_err(|error| format!("{error}, none")),
        }
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(topology) => topology.fmt(f),
            Self::Given(links) => serde_json::json!(links).fmt(f),
            Self::None => f.write_str("none"),
        }
    }
}

/// Whether all links go both ways, and there is exactly one path between any two nodes.
pub(super) fn is_tree(links: &[Vec<usize>]) -> bool {
    let mut reached = vec![0];
    let mut next = 0;
    while let Some(&node) = reached.get(next) {
        for &near in links.get(node).into_iter().flatten() {
            if !links[near].contains(&node) {
                return false;
            }
            if !reached.contains(&near) {
                reached.push(near);
            }
        }
        next += 1;
    }
    let ends: usize = links.iter().map(Vec::len).sum();
    reached.len() == links.len() && ends == 2 * (links.len() - 1)
}

/// The links as a picture for the terminal.
pub(super) fn picture(names: &[String], links: &[Vec<usize>]) -> String {
    let mut text = String::new();
    if is_tree(links) {
        draw(names, links, 0, None, "", &mut text);
    } else {
        for (name, near) in names.iter().zip(links) {
            let near: Vec<&str> = near.iter().map(|&node| &*names[node]).collect();
            text += &format!("{name}: {}\n", near.join(", "));
        }
    }
    text
}

/// Draws the tree below a node.
fn draw(
    names: &[String],
    neighbors: &[Vec<usize>],
    node: usize,
    parent: Option<usize>,
    indent: &str,
    text: &mut String,
) {
    *text += &format!("{}\n", names[node]);
    let children = neighbors[node].iter().filter(|&&near| Some(near) != parent);
    let mut children = children.peekable();
    while let Some(&child) = children.next() {
        let (branch, below) =
            if children.peek().is_some() { ("├─ ", "│  ") } else { ("└─ ", "   ") };
        *text += &format!("{indent}{branch}");
        draw(names, neighbors, child, Some(node), &format!("{indent}{below}"), text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trees_are_recognized() {
        for topology in Topology::ALL {
            for nodes in 1..20 {
                assert_eq!(is_tree(&topology.neighbors(nodes)), topology.is_tree(nodes));
            }
        }
        assert!(!is_tree(&[vec![1, 1], vec![]]));
        assert!(!is_tree(&[vec![1, 2], vec![0, 2], vec![0, 1], vec![]]));
    }
}
