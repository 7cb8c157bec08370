package crontab

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"path"
	"slices"
	"strings"

	"nekoq/internal/lazyregexp"
	"nekoq/scheduling/api"
)

// jobName derives a name from the entry's program and a hash of the entry, so that editing other lines
// does not change it.
func jobName(e entry, queue string) string {
	program := "job"
	command, _ := splitCommand(e.command)
	for part := range strings.FieldsFuncSeq(command, func(c rune) bool { return strings.ContainsRune(";&|()", c) }) {
		if word := programOf(part); word != "" {
			program = word
			break
		}
	}

	hash := sha256.Sum256([]byte(strings.Join([]string{queue, e.cron, e.user, strings.TrimSpace(e.command)}, "\n")))
	return fmt.Sprintf("%s-%x", program, hash[:4])
}

// nameSuffix matches what jobName and reserveName add to the program.
var nameSuffix = lazyregexp.New(`-[0-9a-f]{8}(-\d+)*$`)

// programInName returns the program that an imported job is named after.
func programInName(name string) string { return nameSuffix().ReplaceAllString(name, "") }

// wrappers lists commands that only prepare or launch the real program, and so make poor job names.
var wrappers = map[string]bool{
	"cd": true, "test": true, "[": true, "sleep": true, "export": true, "command": true, ".": true, "exec": true,
	"sudo": true, "nice": true, "ionice": true, "env": true, "sh": true, "bash": true, "true": true,
}

var invalidNameChars = lazyregexp.New(`[^A-Za-z0-9_.-]+`)

// programOf returns the program that a simple shell command runs, in a form that is valid in a job name.
// It skips wrappers, options and assignments, and returns "" if it finds no program.
func programOf(part string) string {
	const maxProgramBytes = 64
	prev := ""
	for word := range strings.FieldsSeq(part) {
		isOptionArg := prev == "-u" || prev == "-n" // sudo -u web, nice -n 10
		prev = word
		if isOptionArg || strings.HasPrefix(word, "-") || strings.Contains(word, "=") {
			continue
		}
		switch {
		case !wrappers[path.Base(word)]:
			return truncate(strings.Trim(invalidNameChars().ReplaceAllString(path.Base(word), "-"), "-_."), maxProgramBytes)
		case word == "cd" || word == "test" || word == "[" || word == "sleep" || word == "export" || word == ".":
			return "" // these take no program as an argument
		}
	}
	return ""
}

// numberDuplicates adds numeric suffixes to jobs with the same name, in an order that does not depend on
// their positions in the file.
func numberDuplicates(jobs []api.NamedSpec) {
	sorted := make([]*api.NamedSpec, len(jobs))
	for i := range jobs {
		sorted[i] = &jobs[i]
	}
	slices.SortStableFunc(sorted, func(a, b *api.NamedSpec) int {
		return cmp.Or(cmp.Compare(a.Target.Worker.Input, b.Target.Worker.Input), cmp.Compare(a.Schedule.Zone, b.Schedule.Zone))
	})

	taken := map[string]bool{}
	for _, job := range sorted {
		job.Name = reserveName(taken, job.Name)
	}
}

// reserveName returns name, with a numeric suffix if it is taken, and marks the result as taken.
func reserveName(taken map[string]bool, name string) string {
	candidate := name
	for n := 2; taken[candidate]; n++ {
		candidate = fmt.Sprintf("%s-%d", name, n)
	}
	taken[candidate] = true
	return candidate
}
