"""judge.py OUT CLASS[:METHODS]...: compares the results in OUT/CLASS with the list of expected failures."""
import collections
import fnmatch
import pathlib
import re
import sys

HERE = pathlib.Path(__file__).resolve().parent
ROWS = set(re.findall(r"^\| (D-\d+) ", (HERE.parent.parent / "docs/deviations.md").read_text(), re.M))
KINDS = ["pass", "deviation", "java", "race", "skip", "unexpected"]
problems = []


def read_list():
    """Returns the kind of each entry by its pattern, and for a race the expression that its failure must match."""
    entries = {}
    for line in (HERE / "expected-failures").read_text().splitlines():
        if not line or line[0] in "# ":
            continue
        pattern, _, reason = line.partition(" ")
        reason = reason.strip()
        race = re.fullmatch(r'race: "(.+)"', reason)
        if reason in ROWS:
            entries[pattern] = ("deviation", "")
        elif re.fullmatch(r"java: [A-Z][\w.]+", reason):
            entries[pattern] = ("java", "")
        elif race:
            entries[pattern] = ("race", race[1])
        else:
            problems.append(f"The entry for {pattern} names no row of deviations.md, no Java object and no race.")
    return entries


def judge(case, status, why, entries):
    listed = [entry for pattern, entry in entries.items() if fnmatch.fnmatchcase(case, pattern)]
    if status == "pass" and any(kind != "race" for kind, _ in listed):
        print(f"{case} is listed, but has passed.")
    if status in ("pass", "skip"):
        return status
    for kind, text in listed:
        if status == "fail" and re.search(text, why):
            return kind
    problems.append(f"{case}: {why}")
    return "unexpected"


def main(out, *selections):
    entries, counts = read_list(), collections.defaultdict(collections.Counter)
    for selection in selections:
        name, _, methods = selection.partition(":")
        folder = pathlib.Path(out, name)
        results = folder / "results.tsv"
        rows = [line.split("\t") for line in results.read_text().splitlines()] if results.exists() else []
        if not (folder / "finished").exists():
            problems.append(f"{name} did not finish.")
        elif not rows:
            problems.append(f"{selection} has no case.")
        elif not methods:
            cases = [f"{name}#{row[0]}" for row in rows]
            own = [it for it in entries if fnmatch.fnmatchcase(name, it.partition("#")[0])]
            stale = [it for it in own if not fnmatch.filter(cases, it)]
            problems.extend(f"The entry for {pattern} matches no case." for pattern in stale)
        for case, status, _, why in rows:
            counts[name.split(".")[0]][judge(f"{name}#{case}", status, why, entries)] += 1
    for group, count in sorted(counts.items()):
        print(f"{group}:", ", ".join(f"{count[kind]} {kind}" for kind in KINDS))
    if problems:
        sys.exit("\n".join(problems + [f"The logs of each case are in {out}."]))


main(*sys.argv[1:])
