# Reads the output of `cargo test`. For each test that failed, it prints the name, the start of the
# message, and the command that repeats it. COMMAND in the environment is that command up to the
# choice of a test program.
/^failures:$/ { in_failures = 1; name = ""; next }
/^test result: / { in_failures = 0; name = "" }

in_failures && /^---- .* stdout ----$/ {
    name = substr($0, 6, length($0) - 17)
    names[++count] = name
    message[count] = ""
    lines = panicked = 0
    next
}
name != "" {
    # What a test printed before its first panic is not its message.
    if (!panicked && / panicked at /) { panicked = 1; lines = 0; message[count] = "" }
    if ($0 != "" && ++lines <= 12) message[count] = message[count] "    " substr($0, 1, 300) "\n"
}

# A program that crashes or is interpreted by Miri ends in the middle of a test.
/^test .* \.\.\. / && !/\.\.\. (ok|ignored|FAILED)/ { unfinished = $2 }
/^running [0-9]+ test/ { unfinished = "" }

/^error: (doc)?test failed, to rerun pass `/ {
    split($0, quoted, "`")
    program = quoted[2]
    sub(/^-p [^ ]+ /, "", program)
    command = ENVIRON["COMMAND"] " " program
    for (i = 1; i <= count; i++) {
        split(names[i], words, " ")
        filter = program == "--doc" ? words[1] : "--include-ignored --exact " names[i]
        printf "\nFAILED: %s\n%sTo repeat it: %s -- %s\n", names[i], message[i], command, filter
    }
    if (!count) {
        printf "\nFAILED: the program of `%s` ended early; its output is above\n", quoted[2]
        printf "To repeat it: %s%s\n", command, unfinished == "" ? "" : " -- --exact " unfinished
    }
    count = 0
}
