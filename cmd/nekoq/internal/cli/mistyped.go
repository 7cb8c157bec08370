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

// guardFileArgument makes c reject an argument that was probably meant as a subcommand.
func guardFileArgument(c *cobra.Command) {
	check := c.Args
	c.Args = func(c *cobra.Command, args []string) error {
		if err := rejectMistypedCommand(c, args); err != nil || check == nil {
			return err
		}
		return check(c, args)
	}
}

func rejectMistypedCommand(c *cobra.Command, args []string) error {
	if len(args) == 0 || c.ArgsLenAtDash() == 0 || !bareWord.MatchString(args[0]) {
		return nil
	}

	word := strings.ToLower(args[0])
	var meant []string
	for _, sub := range c.Commands() {
		if resembles(word, sub.Name()) || sub.HasAlias(word) {
			meant = append(meant, sub.CommandPath())
		}
	}

	help := "see " + c.CommandPath() + " --help"
	switch {
	case len(meant) > 0:
		help = "did you mean " + strings.Join(meant, ", or ") + "?"
	case resembles(word, "restore"):
		help = "did you mean nekoq restore?"
	case !slices.Contains(guessedVerbs, word):
		return nil
	}
	return errs.New(errs.InvalidArgument, "unknown command \"%s %s\" (for a file of that name, write ./%[2]s); %s", c.CommandPath(), args[0], help).
		With(errs.Detail{Field: "command", Value: args[0], Help: help})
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
