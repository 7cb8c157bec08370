// Package syntax holds the flag types and argument rules that several command groups share.
//
// It holds no state. Only the command line imports it.
package syntax

import (
	"github.com/spf13/cobra"

	"nekoq/services/errs"
	"nekoq/services/operation"
)

// ShowHelp is the RunE of a command that only groups subcommands.
func ShowHelp(cmd *cobra.Command, _ []string) error { return cmd.Help() }

// TakesArguments annotates a command that has subcommands and also takes arguments of its own.
var TakesArguments = map[string]string{ArgumentsAnnotation: "yes"}

// ArgumentsAnnotation is the key of TakesArguments.
const ArgumentsAnnotation = "arguments"

// ArgsThenCommand accepts n arguments, optionally followed by -- and a command.
func ArgsThenCommand(n int, names string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		dash := cmd.ArgsLenAtDash()
		switch {
		case dash < 0 && len(args) == n, dash == n && len(args) > n:
			return nil
		case dash == n:
			return errs.New(errs.InvalidArgument, "missing command after --")
		case dash < 0 && len(args) > n:
			return errs.New(errs.InvalidArgument, "want %s, then the command after --: %s %s -- COMMAND", names, cmd.CommandPath(), names)
		}
		return errs.New(errs.InvalidArgument, "want %s; see %s --help", names, cmd.CommandPath())
	}
}

// OptionalNode addresses the node in the first argument, or the connected node if there is none.
func OptionalNode(args []string) operation.OnNode {
	if len(args) == 0 {
		return operation.OnNode{}
	}
	return operation.OnNode{Node: args[0]}
}
