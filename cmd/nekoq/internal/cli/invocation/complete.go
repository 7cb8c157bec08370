package invocation

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/cmd/nekoq/internal/contextfile"
)

const (
	// completionTimeout limits how long a shell waits for completions.
	completionTimeout = time.Second
	// MaxCompletions is the page size of list requests for shell completion.
	MaxCompletions = 100
)

// Complete returns a shell completion function for the first argument, with the candidates that list gets
// from a server. It ignores errors, because a shell would print them into the command line.
func (s *State) Complete(list func(ctx context.Context, c *client.Client, prefix string) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		var candidates []string
		if len(args) == 0 && s.ResolveConnection(cmd) == nil && !s.needsPassword() {
			_ = s.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				ctx, cancel := context.WithTimeout(ctx, completionTimeout)
				defer cancel()
				candidates = list(ctx, c, prefix)
				return nil
			})
		}
		return candidates, cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteSubcommands sets Complete(list) on every subcommand of cmd that takes an argument, unless except names it.
func (s *State) CompleteSubcommands(cmd *cobra.Command, list func(context.Context, *client.Client, string) []string, except ...string) {
	for _, c := range cmd.Commands() {
		if strings.Contains(c.Use, " ") && !slices.Contains(except, c.Name()) {
			c.ValidArgsFunction = s.Complete(list)
		}
	}
}

// Candidates returns the names of the items that begin with prefix, up to MaxCompletions.
func Candidates[T any](items []T, prefix string, nameOf func(*T) string) (names []string) {
	for i := range items {
		if name := nameOf(&items[i]); strings.HasPrefix(name, prefix) && len(names) < MaxCompletions {
			names = append(names, name)
		}
	}
	return names
}

// NodeNames returns the node IDs for shell completion, each with its role and state.
func NodeNames(ctx context.Context, c *client.Client, _ string) (names []string) {
	s, _ := c.ClusterStatus(ctx)
	for _, n := range s.Nodes {
		names = append(names, n.ID+"\t"+output.NodeRole(n)+", "+output.NodeState(n))
	}
	return names
}

// ContextNames returns the context names for shell completion, each with its endpoints.
func (s *State) ContextNames(withDefault bool) (names []string) {
	if f, err := s.Contexts().Load(); err == nil {
		for _, name := range f.Names() {
			names = append(names, name+"\t"+strings.Join(f.Contexts[name].Endpoints, ","))
		}
	}
	if withDefault {
		names = append(names, contextfile.Default+"\t./nekoq-data or "+DefaultEndpoint)
	}
	return names
}

// needsPassword reports whether connecting would prompt for a password.
func (s *State) needsPassword() bool { return s.conn.User != "" && !strings.Contains(s.conn.User, ":") }
