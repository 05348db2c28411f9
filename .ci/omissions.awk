# Compares what the tests of `step` have omitted (second file) with what is allowed (first file).
FNR == NR {
    if ($0 !~ /^#/ && index("," $1 ",", "," step ",")) {
        sub(/^[^ ]+ +/, "")
        allowed[$0]
    }
    next
}
{
    for (pattern in allowed) if ($0 ~ pattern) next
    print "Not allowed by .ci/omissions: " $0
    bad = 1
}
END { exit bad }
