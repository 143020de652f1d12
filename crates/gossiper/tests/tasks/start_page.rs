//! Follows docs/learn/start.md: edits the starter as a reader would, and runs the page's checks.

use std::fs;

use super::{Folder, TASKS, each, gossiper_in, python, root};

/// The parts of the starter that a task's Python blocks replace, in their order. Each pair has the
/// beginning of a part, and the text that follows the part.
const REPLACED: [(&str, &str); 2] = [
    ("    elif body[\"type\"] == \"broadcast\"", "    elif \"in_reply_to\" not in body"),
    ("def tick()", "def timer()"),
];

fn blocks<'a>(section: &'a str, language: &'a str) -> impl Iterator<Item = &'a str> {
    let fenced = section.split("```").skip(1).step_by(2);
    fenced.filter_map(move |block| block.strip_prefix(language)?.strip_prefix('\n'))
}

fn solution(starter: &str, section: &str) -> String {
    let mut program = starter.to_owned();
    if section.contains("Add `import random`") {
        program = program.replace("import sys", "import random\nimport sys");
    }
    for (block, (from, to)) in blocks(section, "python").zip(REPLACED) {
        program.replace_range(program.find(from).unwrap()..program.find(to).unwrap(), block);
    }
    program
}

#[test]
fn the_page_leads_from_the_starter_to_four_passes() {
    let Some(_) = python() else { return };
    let page = fs::read_to_string(root().join("docs/learn/start.md")).unwrap();
    let starter = fs::read_to_string(root().join("examples/starter.py")).unwrap();
    each(&TASKS, |task| {
        let (folder, file) = (Folder::new(), format!("{task}.py"));
        let commands =
            format!("cp examples/starter.py {file}\ngossiper check {file} --task {task}");
        let section = page.split("\n## ").find(|it| it.contains(&commands)).expect(&commands);
        let check = |program: &str| {
            folder.write(&file, program);
            gossiper_in(&folder.0, &["check", &file, "--task", task, "--strict"], "")
        };
        for failure in blocks(section, "text") {
            let (code, text) = check(&starter);
            assert_eq!(code, Some(1), "{text}");
            // Another Python may shrink the scenario to other nodes and times.
            let plain =
                |line: &str| line.replace(|it: char| it.is_ascii_digit(), "").trim().to_owned();
            for line in failure.lines() {
                assert!(text.lines().any(|it| plain(it) == plain(line)), "{line}: {text}");
            }
        }
        let (code, text) = check(&solution(&starter, section));
        assert_eq!(code, Some(0), "{text}");
    });
}
