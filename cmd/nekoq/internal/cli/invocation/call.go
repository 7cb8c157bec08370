package invocation

import (
	"context"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/operation"
)

// RunCall returns a cobra RunE function that sends req, as the flags have left it, and prints the response.
func RunCall[Q, A any](s *State, op *operation.Call[Q, A], req *Q, printTable func(*output.Table, *A)) func(*cobra.Command, []string) error {
	return s.RunWithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		resp, err := client.Call(ctx, c, op, req)
		return s.PrintResponse(err, resp, func(t *output.Table) { printTable(t, resp) })
	})
}
