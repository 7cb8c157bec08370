package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/configs"
	"nekoq/services/errs"
)

func exitHelp() string {
	var b strings.Builder
	b.WriteString("Exit codes:\n")
	for _, e := range exit.Codes {
		fmt.Fprintf(&b, "  %d  %s\n", e.Code, e.Doc)
	}
	return strings.TrimRight(b.String(), "\n")
}

// reportError prints err to standard error and returns the exit code. cmd is the deepest command that cobra matched.
func (a *app) reportError(cmd *cobra.Command, err error) int {
	if problems, ok := errors.AsType[configs.Problems](err); ok {
		fmt.Fprintf(a.Stderr, "nekoq: %s\n", problems.Error())
		return exit.Usage
	}

	if !a.running && !invocation.HasErrorCode(err) { // a usage error from cobra
		err = errs.New(errs.InvalidArgument, "%s; see %s --help", strings.TrimSuffix(err.Error(), "\n"), cmd.CommandPath())
	}
	if status, ok := errors.AsType[exit.Status](err); ok {
		return int(status)
	}
	if !invocation.HasErrorCode(err) && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) {
		fmt.Fprintf(a.Stderr, "nekoq: %v\n", err)
		return exit.Error
	}

	e := errs.From(err)
	if client.IsUnconfirmed(e) {
		e = errs.New(errs.OutcomeUnknown, "the request was sent and may have taken effect: %s", e.Message)
	}
	message := e.Message
	if client.ReachedNoServer(e) && !strings.Contains(message, "TLS") {
		message = strings.TrimSuffix(message, "; is `nekoq serve` running?") +
			"; start a server with `nekoq serve`, or set its address with --endpoints"
	}
	message += a.ContextHint(e)
	if a.Output == "json" {
		a.printErrorJSON(e, message)
	} else {
		fmt.Fprintf(a.Stderr, "nekoq: %s (%s)\n", message, e.Code)
	}

	code := exit.For(e.Code)
	if override, ok := errors.AsType[*exit.Override](err); ok {
		code = override.Code
	}
	if a.Offline && code != exit.Usage {
		return exit.Error // the other codes describe a server's response
	}
	return code
}

func (a *app) printErrorJSON(e *errs.Error, message string) {
	text, err := json.Marshal(struct {
		Code      errs.Code     `json:"code"`
		Message   string        `json:"message"`
		Retryable bool          `json:"retryable"`
		Details   []errs.Detail `json:"details,omitempty"`
	}{e.Code, message, e.Retryable(), e.Details})
	if err == nil {
		fmt.Fprintf(a.Stderr, "%s\n", text)
	}
}
