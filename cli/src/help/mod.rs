//! Extends the help that clap generates: groups the commands by topic, and adds examples.

mod examples;

use clap::Command;

/// The top-level commands by topic, in the order in which `omma --help` lists them.
const GROUPS: [(&str, &[&str]); 8] = [
    ("Basic", &["serve", "index", "search", "demo"]),
    ("Image", &["list", "count", "get", "update", "delete", "erase-deleted"]),
    ("Data", &["import", "export", "migrate"]),
    ("Discovery", &["duplicates", "recommend", "subscription"]),
    ("Collection", &["collection", "alias", "jobs", "backup", "restore"]),
    ("Model", &["model", "embed", "eval", "learn"]),
    ("Cluster", &["status", "cluster", "shard", "coordinator", "encoder"]),
    ("Setup", &["keys", "certs", "completions", "runtime-library"]),
];

/// Adds the command groups and the examples to the definition of `omma`.
pub(crate) fn extend(root: Command) -> Command {
    // clap lists all subcommands under one heading, so the groups are part of the template.
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{}{}{{options}}{{after-help}}",
        render_groups(&root),
        render_heading(&root, "Global options")
    );
    add_examples(root.help_template(template), "omma")
}

fn render_heading(command: &Command, heading: &str) -> String {
    let style = command.get_styles().get_header();
    format!("{style}{heading}:{style:#}\n")
}

fn render_groups(root: &Command) -> String {
    let style = root.get_styles().get_literal();
    let name_lengths = root.get_subcommands().map(|command| command.get_name().len());
    let width = name_lengths.max().unwrap_or(0);

    let mut text = String::new();
    for (topic, names) in GROUPS {
        text.push_str(&render_heading(root, &format!("{topic} commands")));
        for command in names.iter().filter_map(|name| root.find_subcommand(*name)) {
            let name = command.get_name();
            let about = command.get_about().cloned().unwrap_or_default();
            text.push_str(&format!("  {style}{name:width$}{style:#}  {about}\n"));
        }
        text.push('\n');
    }
    text
}

/// Adds examples below the options of `command` and its subcommands. `path` is its full name, such as "omma model".
fn add_examples(command: Command, path: &str) -> Command {
    let mut command = command.mut_subcommands(|subcommand| {
        let subcommand_path = format!("{path} {}", subcommand.get_name());
        add_examples(subcommand, &subcommand_path)
    });
    let Some(examples) = examples::render(path) else {
        return command;
    };

    let mut section = render_heading(&command, "Examples") + &examples;
    if let Some(details) = command.get_after_long_help().cloned() {
        command = command.after_long_help(format!("{section}\n{details}"));
    }
    if let Some(details) = command.get_after_help() {
        section.push_str(&format!("\n{details}"));
    }
    command.after_help(section)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::command_line::Cli;

    fn help(line: &str) -> String {
        Cli::from_args(line.split(' ')).unwrap_err().to_string()
    }

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let root = Cli::command();
        let mut defined: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        defined.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, defined);
    }

    #[test]
    fn the_overview_names_features_that_have_no_command() {
        let text = help("omma -h");
        for feature in ["tags", "map", "OCR", "outlier", "video"] {
            assert!(text.contains(feature), "{feature}: {text}");
        }
    }

    #[test]
    fn examples_do_not_replace_other_sections() {
        for (line, section) in [("omma --help", "Exit codes:"), ("omma search --help", "Filters")] {
            let text = help(line);
            assert!(text.contains("Examples:") && text.contains(section), "{text}");
        }
    }
}
