package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/services/errs"
)

// All command groups use the same verbs: list, get, put, create, delete, watch. A prefix of keys or names
// is passed as the argument, with --prefix if the argument would otherwise mean a single key.

// aliases maps a command's name to other names that are accepted for it.
var aliases = map[string][]string{
	"delete": {"del", "rm"},
	"remove": {"rm"},
	"list":   {"ls"},
}

// synonyms maps a command's name to its names in other tools. These are rejected with an error that
// suggests the command.
var synonyms = map[string][]string{
	"components": {"services", "parts"},
	"create":     {"add", "new", "make"},
	"delete":     {"remove"},
	"get":        {"read", "show", "cat", "describe"},
	"list":       {"all", "tree"},
	"next":       {"new", "generate"},
	"pub":        {"send", "produce"},
	"publish":    {"put", "apply", "release"},
	"pull":       {"next", "receive", "get"},
	"put":        {"set", "write", "add"},
	"remove":     {"delete", "del"},
	"retry":      {"nack", "nak", "requeue"},
	"redrive":    {"redeliver", "requeue", "retry", "replay"},
	"set":        {"create", "add", "new", "update"},
	"register":   {"add", "create"},
	"status":     {"info", "health"},
	"sub":        {"consume", "listen", "watch"},
	"svc":        {"services", "naming", "discovery", "catalog"},
	"watch":      {"listen", "follow", "subscribe"},
}

// topLevelGuesses maps words that users try after "nekoq" to commands, where a search by name finds none or too many.
var topLevelGuesses = map[string]string{
	"status": "cluster status", "health": "cluster status", "info": "cluster status", "members": "cluster status", "nodes": "cluster status",
	"whoami": "auth status", "start": "serve", "server": "serve", "cron": "job", "service": "svc",
	"key": "kv", "keys": "kv", "get": "kv get", "put": "kv put", "exchange": "mq topics", "consume": "mq sub",
}

// addSuggestions adds aliases and "did you mean" errors to c and all its subcommands.
func (a *app) addSuggestions(c *cobra.Command) {
	c.Aliases = append(c.Aliases, aliases[c.Name()]...)
	c.SetFlagErrorFunc(suggestFlag)
	if isGroup(c) {
		c.Args = rejectUnknownCommand
	} else if c.HasSubCommands() {
		a.guardFileArgument(c)
	}
	for _, sub := range c.Commands() {
		a.addSuggestions(sub)
	}
}

// isGroup reports whether c takes only subcommands as its arguments.
func isGroup(c *cobra.Command) bool {
	return c.HasSubCommands() && c.Annotations[syntax.ArgumentsAnnotation] == ""
}

// rejectUnknownCommand validates the arguments of a command group, where any argument is an unknown subcommand.
func rejectUnknownCommand(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	help := "see " + c.CommandPath() + " --help"
	if nearest := suggestCommands(c, args[0]); len(nearest) > 0 {
		help = "did you mean " + c.CommandPath() + " " + strings.Join(nearest, ", or ") + "?"
	}
	return errs.New(errs.InvalidArgument, "unknown command \"%s %s\"; %s", c.CommandPath(), args[0], help).
		With(errs.Detail{Field: "command", Value: args[0], Help: help})
}

// suggestCommands returns the commands below c that word may mean: subcommands that have it as a synonym,
// or else commands of that name at any depth, or else the subcommands with the smallest edit distance.
func suggestCommands(c *cobra.Command, word string) (names []string) {
	if guess, ok := topLevelGuesses[word]; ok && !c.HasParent() {
		return []string{guess}
	}

	var all []string
	for _, sub := range c.Commands() {
		all = append(all, sub.Name())
		if slices.Contains(synonyms[sub.Name()], word) {
			names = append(names, sub.Name())
		}
	}
	if slices.Contains(names, "create") { // then "set" creates nothing
		names = slices.DeleteFunc(names, func(name string) bool { return name == "set" })
	}
	if len(names) == 0 {
		names = findNested(c, word)
	}
	if nearest := errs.Nearest(word, all); len(names) == 0 && nearest != "" {
		edits := errs.Distance(word, nearest, len(word))
		for _, name := range all { // include ties: "confg" matches "conf" and "config"
			if errs.Distance(word, name, edits) == edits {
				names = append(names, name)
			}
		}
	}
	return names
}

// findNested returns the paths from c to the least deeply nested commands named word, in the singular or plural.
func findNested(c *cobra.Command, word string) (paths []string) {
	for level := c.Commands(); len(level) > 0 && len(paths) == 0; {
		var next []*cobra.Command
		for _, sub := range level {
			if !sub.Hidden && (strings.TrimSuffix(sub.Name(), "s") == strings.TrimSuffix(word, "s") || sub.HasAlias(word)) {
				paths = append(paths, strings.TrimPrefix(sub.CommandPath(), c.CommandPath()+" "))
			}
			next = append(next, sub.Commands()...)
		}
		level = next
	}
	return paths
}

// suggestFlag replaces cobra's error for an unknown flag with one that suggests the most similar flag.
func suggestFlag(c *cobra.Command, err error) error {
	// After an unknown command, the flag belongs to the one that was meant.
	args := c.Flags().Args()
	if isGroup(c) && len(args) > 0 {
		return rejectUnknownCommand(c, args)
	}
	if help, isMistyped := guessCommand(c, args); isMistyped && c.HasSubCommands() {
		return errMistypedCommand(c, args[0], help)
	}

	name, unknown := strings.CutPrefix(err.Error(), "unknown flag: --")
	if !unknown {
		return err
	}
	var known []string
	c.Flags().VisitAll(func(f *pflag.Flag) { known = append(known, f.Name) })
	help := "see " + c.CommandPath() + " --help"
	if nearest := errs.Nearest(name, known); nearest != "" {
		help = "did you mean --" + nearest + "?"
	}
	return errs.New(errs.InvalidArgument, "%s has no flag --%s; %s", c.CommandPath(), name, help).
		With(errs.Detail{Field: "--" + name, Help: help})
}
