//! The interpreter for scripts that drive a whole model cluster. Each script runs under Aeron's
//! consensus rules and under the strict rules (spec 09 §19.5).
//!
//! | command | meaning |
//! |---|---|
//! | `members N [seed S]` | must be the first line; no member is running yet |
//! | `only aeron`, `only strict`, `both` | the following commands run only under that rule set, or under all of them |
//! | `disk M [T@BASE …] [append P] …` | sets the files that M has from an earlier run, as in single-core scripts |
//! | `java M …` | M always follows Aeron's rules, as a Java member does; such a script also runs under the mixed rules |
//! | `answered M P` | declares that M's log up to P has already been answered to clients |
//! | `start M …`, `kill M …`, `wipe M …` | starts M's process, kills it, or erases its disk |
//! | `snapshot M …`, `purge M …` | M takes a snapshot of its applied state, or purges its log before the older of its last two snapshots |
//! | `pause M …`, `resume M …` | suspends or resumes a process; its files and log stay readable, and on resuming it reads its messages before it checks its clock |
//! | `cut M N`, `join M N`, `cut M`, `join M`, `mute M N`, `heal` | cuts or restores a link in both directions, or all links of M; `mute` cuts one direction; `heal` repairs the whole network |
//! | `drop NAME [from M] [to N]`, `hold NAME [from M] [to N]` | drops or delays messages of that name |
//! | `deliver` | ends `drop` and `hold`, and delivers the delayed messages |
//! | `lead M`, `lead any` | from now on only M, or any member, may nominate itself |
//! | `append M BYTES` | appends a frame to leader M's publication, or to M's log if M is down |
//! | `run ROUNDS` | advances time |
//! | `until M leads\|follows\|whole`, `until M applied P`, `until M recorded P`, `until M term T`, `until M state NAME` | advances time until the condition holds, for at most 600 rounds; `whole` means that M is not recovering from lost votes or log data |
//! | `show [M …]` | prints a line for each member |

use super::{
    history::Violation,
    network::Filter,
    purge::Purges,
    show,
    snapshot::ServiceState,
    solo::disk_of,
    words::{Parsed, ScriptError, Words, for_each_command},
    world::World,
};
use taranis_cluster::consensus::rules::Rules;
use taranis_runtime::config::Setting as _;

const TIMEOUT: u64 = 600;

/// Runs a cluster script under Aeron's rules and the strict rules, and returns its output. A script
/// with Java members also runs under the mixed rules.
///
/// # Errors
/// Returns an error if a line is not a valid command.
pub fn play(script: &str) -> Result<String, ScriptError> {
    let mut outcome = String::new();
    let has_java = script.lines().any(|line| line.starts_with("java "));
    let mixed = has_java.then_some(Rules::Mixed);
    for rules in [Rules::Aeron]
        .into_iter()
        .chain(mixed)
        .chain([Rules::Strict])
    {
        let name = rules.show();
        outcome.push_str(&format!("{name}\n"));
        let mut stage = ScriptRunner {
            world: World::new(1, rules, 1),
            rules,
            is_played: true,
            lines: Vec::new(),
        };
        for_each_command(script, |words| stage.command(words))?;
        stage.lines.push(verdict(stage.world.history.violation));
        for line in stage.lines {
            outcome.push_str(&format!("  {line}\n"));
        }
    }
    Ok(outcome)
}

fn verdict(violation: Option<Violation>) -> String {
    violation.map_or_else(
        || "kept: whatever was answered or applied".into(),
        |violation| format!("BROKEN: {violation}"),
    )
}

struct ScriptRunner {
    world: World,
    rules: Rules,
    is_played: bool,
    lines: Vec<String>,
}

impl ScriptRunner {
    fn command(&mut self, words: &mut Words<'_>) -> Parsed<()> {
        let verb = words.verb();
        match verb {
            "only" => {
                let value = words.verb();
                self.is_played =
                    Rules::parse(value).ok_or("rules are aeron, mixed or strict")? == self.rules;
            }
            "both" => self.is_played = true,
            _ if !self.is_played => return Ok(()),
            "members" => {
                let members = words.number()?;
                self.world = World::new(members, self.rules, words.value_or("seed", 1)?);
                self.world.append_one_in = 0;
            }
            "disk" => {
                let index = self.member(words)?;
                self.world.members[index].disk = disk_of(words)?;
            }
            "answered" => self.answered(words)?,
            "start" | "kill" | "wipe" | "pause" | "resume" | "java" | "snapshot" | "purge" => {
                while !words.is_empty() {
                    let index = self.member(words)?;
                    self.handle_member(verb, index);
                }
            }
            "cut" | "join" | "mute" => self.links(verb, words)?,
            "heal" => self.world.network.heal(),
            "drop" | "hold" => {
                let index = |id: Option<usize>| id.map(|id| id - 1);
                self.world.network.filters.push(Filter {
                    name: words.verb().to_owned(),
                    from: index(words.value("from")?),
                    to: index(words.value("to")?),
                    holds: verb == "hold",
                });
            }
            "deliver" => self.world.network.release(),
            "append" => {
                let (index, length) = (self.member(words)?, words.number()?);
                let member = &self.world.members[index];
                if member.process.is_none() || member.leads() {
                    self.world.push_block(index, length, None);
                } else {
                    self.lines.push(format!("{} does not lead", index + 1));
                }
            }
            "lead" => {
                let id = if words.flag("any") {
                    None
                } else {
                    Some(words.number()?)
                };
                self.world
                    .members
                    .iter_mut()
                    .for_each(|member| member.settings.appointed_leader = id);
            }
            "run" => {
                for _ in 0..words.number::<u64>()? {
                    self.world.run_round();
                }
            }
            "until" => self.until(words)?,
            "show" => self.show(words)?,
            _ => return Err("no such command"),
        }
        words.end()
    }

    /// Runs a command on one member's process or disk. `start` also clears an earlier `pause`.
    fn handle_member(&mut self, verb: &str, index: usize) {
        let member = &mut self.world.members[index];
        match verb {
            "java" => member.settings.rules = Rules::Aeron,
            "pause" => member.asleep_until = u64::MAX,
            "resume" => member.asleep_until = 0,
            "start" => {
                member.asleep_until = 0;
                self.world.start(index);
            }
            "kill" => self.world.kill(index, false),
            "snapshot" => self.world.keep_snapshot(index),
            "purge" => Purges::purge_now(&mut self.world, index),
            _ => self.world.wipe(index),
        }
    }

    fn member(&self, words: &mut Words<'_>) -> Parsed<usize> {
        let id: usize = words.number()?;
        let index = id.wrapping_sub(1);
        if index < self.world.members.len() {
            Ok(index)
        } else {
            Err("no such member")
        }
    }

    fn answered(&mut self, words: &mut Words<'_>) -> Parsed<()> {
        let index = self.member(words)?;
        let member = &self.world.members[index];
        let (id, term) = (
            member.settings.member_id,
            member.disk.term_history.last_term(),
        );
        let mut services = ServiceState::NOTHING;
        self.world
            .history
            .committed(id, &member.disk.log, words.number()?, term, &mut services);
        Ok(())
    }

    fn links(&mut self, verb: &str, words: &mut Words<'_>) -> Parsed<()> {
        let from = self.member(words)?;
        let named = if words.is_empty() {
            None
        } else {
            Some(self.member(words)?)
        };
        for to in (0..self.world.members.len())
            .filter(|&to| to != from && named.is_none_or(|named| named == to))
        {
            self.world.network.cut(from, to, verb != "join");
            if verb != "mute" {
                self.world.network.cut(to, from, verb != "join");
            }
        }
        Ok(())
    }

    fn until(&mut self, words: &mut Words<'_>) -> Parsed<()> {
        let index = self.member(words)?;
        let condition = words.verb().to_owned();
        let argument = words.verb().to_owned();
        let number: i64 = argument.parse().unwrap_or(0);
        for _ in 0..TIMEOUT {
            if self.holds(index, &condition, &argument, number)? {
                return Ok(());
            }
            self.world.run_round();
        }
        self.lines.push(
            format!("{} never {condition} {argument}", index + 1)
                .trim_end()
                .to_owned(),
        );
        Ok(())
    }

    fn holds(&self, index: usize, condition: &str, argument: &str, number: i64) -> Parsed<bool> {
        let member = &self.world.members[index];
        let process = member.process.as_ref();
        Ok(match condition {
            "leads" => member.leads(),
            "follows" => matches!(member.is_settled(), Some((_, false))),
            "applied" => process.is_some_and(|process| process.applied >= number),
            "recorded" => member.disk.log.end() >= number,
            "term" => member.disk.term_history.last_term() >= number,
            "state" => process.is_some_and(|process| process.state.code().name() == argument),
            "whole" => member.is_whole(),
            _ => {
                return Err(
                    "a condition is leads, follows, applied, recorded, term, state or whole",
                );
            }
        })
    }

    fn show(&mut self, words: &mut Words<'_>) -> Parsed<()> {
        if words.is_empty() {
            self.lines
                .extend(self.world.members.iter().map(show::member));
        }
        while !words.is_empty() {
            let index = self.member(words)?;
            self.lines.push(show::member(&self.world.members[index]));
        }
        Ok(())
    }
}
