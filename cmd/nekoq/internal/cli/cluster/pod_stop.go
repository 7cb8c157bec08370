package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"nekoq/cmd/nekoq/internal/kube"
	"nekoq/internal/sleep"
	"nekoq/services/peer/trust"
)

const (
	// stopCheckURL is the server of this pod. The chart does not let its port or TLS change.
	stopCheckURL = "https://127.0.0.1:9310/readyz"

	// maxCopyWait leaves the server a minute of the pod's grace period.
	maxCopyWait = 9 * time.Minute
	// maxDoubtWait is how long a server may fail to say whether it is needed. It may be what hangs.
	maxDoubtWait = 30 * time.Second
)

var errStillCopying = errors.New("another node is still copying a stream that this node has")

// stopCommand is the server's preStop hook. Readiness alone cannot delay every stop: a rolling update takes
// its first pod whether or not the others are ready.
func (p *pod) stopCommand() *cobra.Command {
	return &cobra.Command{
		Use: "stop", Short: "Wait until no other node copies a stream of this node", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return awaitCopies(cmd.Context(), p.checkStop) },
	}
}

// awaitCopies repeats check until it passes, or waiting is of no more use.
func awaitCopies(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, maxCopyWait)
	defer cancel()

	lastAnswer := time.Now()
	for {
		err := check(ctx)
		switch {
		case err == nil, errors.Is(err, syscall.ECONNREFUSED): // a server that has stopped is the source of no copy
			return nil
		case errors.Is(err, errStillCopying):
			lastAnswer = time.Now()
		}
		if time.Since(lastAnswer) >= maxDoubtWait || !sleep.For(ctx, time.Second) {
			return fmt.Errorf("the pod stops without waiting any longer: %w", err)
		}
	}
}

func (p *pod) checkStop(ctx context.Context) error {
	ca, err := os.ReadFile(p.path(trust.Folder, trust.AuthorityFile))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, maxDoubtWait/2)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, stopCheckURL, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Nekoq-Check", "stop")

	transport := http.Transport{TLSClientConfig: kube.Trusting(ca), DisableKeepAlives: true}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	switch resp.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusConflict:
		return errStillCopying
	}
	return fmt.Errorf("GET %s: %s", stopCheckURL, resp.Status)
}
