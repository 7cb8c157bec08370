package apps

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"nekoq/hosts/api"
)

const (
	celeryWarning = "a restart or a release kills the tasks that Celery is running, because the processes of its pool get the stop signal too; " +
		"set stop.main_first to true, and stop.grace to the time of the longest task"

	// A shell that stays is the main process. It ends at the signal, and the pool is then signalled after all.
	execAdvice = "; in the shell's script, start Celery with exec"
)

// warningOf returns why a definition may not do what its author expects, or "".
func warningOf(spec *api.AppSpec) string {
	switch {
	case spec.Stop.MainFirst:
		return ""
	case slices.ContainsFunc(scriptCommands(spec.Command), runsCelery):
		return celeryWarning + execAdvice
	case runsCelery(spec.Command):
		return celeryWarning
	}
	return ""
}

// runsCelery reports whether the words of a command name celery as a program, and not, say, as a queue.
func runsCelery(words []string) bool {
	for i, word := range words {
		if path.Base(word) != "celery" && word != "-mcelery" {
			continue
		}

		// Behind a wrapper, such as env or "uv run", only the subcommand tells the program from an argument.
		isProgram := i == 0 || word == "-mcelery" || words[i-1] == "-m" || words[i-1] == "exec"
		if isProgram || slices.Contains(words[i+1:], "worker") {
			return true
		}
	}
	return false
}

var (
	scriptOption     = regexp.MustCompile(`^-[a-z]*c$`) // -c, or a group such as -lc
	commandSeparator = regexp.MustCompile(`[;&|()\n]`)
	shellQuoting     = strings.NewReplacer("\\\n", " ", `"`, "", "'", "")
)

// scriptCommands returns the words of each command in the script of "sh -c". It only approximates a shell's syntax.
func scriptCommands(command []string) (commands [][]string) {
	option := slices.IndexFunc(command, scriptOption.MatchString)
	if option < 0 || option == len(command)-1 {
		return nil
	}

	for _, text := range commandSeparator.Split(shellQuoting.Replace(command[option+1]), -1) {
		commands = append(commands, strings.Fields(text))
	}
	return commands
}
