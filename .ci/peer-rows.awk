# Compares the peer rows that the tests printed (second file) with the required rows (first file).
FNR == NR {
    if ($0 !~ /^#/ && NF >= 4 && (NF == 4 || $5 != optional)) expected[$1 " " $2 " " $3] = $4
    next
}
{
    split("", field)
    for (i = 2; i <= NF; i++) {
        split($i, pair, "=")
        field[pair[1]] = pair[2]
    }
    key = field["peer"] " " field["direction"] " " field["transport"]
    if (field["bytes"] + 0 == 0) { print "without bytes: " key; bad = 1 }
    # If a row appears twice, the lower message count is used.
    if (!(key in seen) || field["messages"] + 0 < seen[key]) seen[key] = field["messages"] + 0
}
END {
    for (key in expected) {
        rows++
        if (!(key in seen)) { print "absent: " key; bad = 1 }
        else if (seen[key] < expected[key]) {
            print "short: " key ": " seen[key] " messages of " expected[key]
            bad = 1
        }
    }
    if (!rows) { print "no row is expected: is the list there?"; bad = 1 }
    if (!bad) print rows " peer rows, all there and of full length"
    exit bad
}
