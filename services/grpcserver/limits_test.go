package grpcserver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"nekoq/services/auth"
	"nekoq/services/limits"
	"nekoq/services/testkit/wait"
)

func TestBlockedCallerIsRejected(t *testing.T) {
	limiter := limits.New(limits.Config{})
	limiter.Refuse(limits.Refusal{Name: "blocked", Until: time.Now().Add(time.Hour)})
	cc := pair(t, &echo{}, Options{Caller: func(p auth.Principal, token string) *limits.Caller {
		p.Name = token
		return limiter.Of(p)
	}})

	for token, want := range map[string]codes.Code{"blocked": codes.ResourceExhausted, "other": codes.OK} {
		_, err := call(metadata.AppendToOutgoingContext(wait.Context(t), "token", token), cc, nil)
		require.Equal(t, want, status.Code(err), token)
	}
}
