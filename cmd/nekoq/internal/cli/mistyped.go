package cli

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/services/errs"
)

// A command such as "nekoq backup" has subcommands and also takes a file, so a mistyped subcommand would name a file.

// guessedVerbs are words that users try as subcommands, and would not choose for a file.
var guessedVerbs = []string{
	"add", "cancel", "check", "create", "del", "delete", "describe", "download", "get", "help", "inspect", "make",
	"now", "prune", "recover", "remove", "rm", "run", "show", "start", "stop", "take", "validate",
}

// likelyFiles are words that users choose for a file, although they are close to a subcommand.
var likelyFiles = []string{"cluster", "extra", "last", "safe", "saved"}

var bareWord = regexp.MustCompile(`^[a-zA-Z]+$`)

// guardFileArgument makes c reject an argument that was probably meant as a subcommand. A script only gets a warning,
// because it may have named its file so before the subcommand or this guard existed.
func (a *app) guardFileArgument(c *cobra.Command) {
	check := c.Args
	if check == nil {
		check = cobra.ArbitraryArgs
	}

	c.Args = func(c *cobra.Command, args []string) error {
		invalid := check(c, args)
		help, isMistyped := guessCommand(c, args)
		if !isMistyped {
			return invalid
		}
		if invalid != nil || a.IsInteractive() {
			return errMistypedCommand(c, args[0], help)
		}

		a.Notef("warning: %s is taken as a file, not as a subcommand (to avoid this warning, write ./%[1]s); %s", args[0], help)
		return nil
	}
}

// guessCommand reports whether the first argument was probably meant as a subcommand, and what to try instead.
func guessCommand(c *cobra.Command, args []string) (help string, isMistyped bool) {
	if len(args) == 0 || c.ArgsLenAtDash() == 0 || !bareWord.MatchString(args[0]) {
		return "", false
	}

	word := strings.ToLower(args[0])
	var meant []string
	for _, sub := range c.Commands() {
		if resembles(word, sub.Name()) || sub.HasAlias(word) {
			meant = append(meant, sub.CommandPath())
		}
	}

	switch {
	case len(meant) > 0:
		return "did you mean " + strings.Join(meant, ", or ") + "?", true
	case resembles(word, "restore"):
		return "did you mean nekoq restore?", true
	default:
		return "see " + c.CommandPath() + " --help", slices.Contains(guessedVerbs, word)
	}
}

func errMistypedCommand(c *cobra.Command, word, help string) error {
	return errs.New(errs.InvalidArgument, "unknown command \"%s %s\" (for a file of that name, write ./%[2]s); %s", c.CommandPath(), word, help).
		With(errs.Detail{Field: "command", Value: word, Help: help})
}

// resembles reports whether word is a typo, an abbreviation or a synonym of a command's name. It is stricter than
// suggestCommands, because a match rejects what would otherwise work.
func resembles(word, name string) bool {
	const (
		minAbbreviation = 3
		longName        = 6 // and longer ones may have two typos
	)
	typos := 1
	if min(len(word), len(name)) >= longName {
		typos = 2
	}

	isTypo := errs.Distance(word, name, typos) <= typos
	isAbbreviation := len(word) >= minAbbreviation && strings.HasPrefix(name, word)
	isSynonym := slices.Contains(synonyms[name], word)
	return (isTypo || isAbbreviation || isSynonym) && !slices.Contains(likelyFiles, word)
}
