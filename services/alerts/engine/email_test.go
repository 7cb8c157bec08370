package engine

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/email"
	"nekoq/services/notify"
	"nekoq/services/testkit/smtptest"
)

// A source cannot store a deferred recipient while a cluster still has older nodes.
func TestRetriesNarrowIfTheSourceCannotDefer(t *testing.T) {
	var hasRoom atomic.Bool
	server := smtptest.Start(t, smtptest.Options{Reject: func(command string) string {
		switch {
		case strings.Contains(command, "full@") && !hasRoom.Load():
			return "452 the mailbox is full"
		case strings.Contains(command, "gone@"):
			return "550 no such user"
		}
		return ""
	}})
	client := email.New(email.Config{Address: server.Address, From: "nekoq@example.com", TLS: email.NoTLS}, nil)
	e := &Engine{Sender: notify.Sender{Email: client}}

	d := &Delivery{Defer: func(context.Context, string, error) error { return errors.New("version too old") }}
	attempt := func() error {
		return e.sendEmail(t.Context(), "full@example.com,gone@example.com,ops@example.com", nil, d)
	}

	for range 2 {
		err := attempt()
		require.ErrorContains(t, err, "the mailbox is full")
		require.NotErrorIs(t, err, email.ErrRejected)
	}
	hasRoom.Store(true)
	require.ErrorIs(t, attempt(), email.ErrRejected, "the loss of one recipient is reported in the end")

	messages := server.Take()
	require.Len(t, messages, 2)
	require.Equal(t, []string{"ops@example.com"}, messages[0].To)
	require.Equal(t, []string{"full@example.com"}, messages[1].To)
}
