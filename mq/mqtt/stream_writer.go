package mqtt

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"nekoq/mq/internal/mqttlink"
	"nekoq/services/errs"
)

// responseTimeout is how long a stream may be silent before its messages are sent again. It does not respond to
// those that were on their way when its leader failed.
const responseTimeout = 3 * time.Second

// JetStream's error codes for a stream without room.
const (
	codeAccountFull = 10002
	codeServerFull  = 10023
	codeStoreFailed = 10077 // for a limit of the stream, if it discards new messages
)

// streamWriter sends messages to event logs and other streams of nats-server, and awaits their responses.
// It is safe for concurrent use.
type streamWriter struct {
	bus *bus

	subscribing sync.Once
	inbox       string // the prefix of the reply subjects

	mu        sync.Mutex
	lastReply uint64
	pending   map[string]*streamWrite // by reply subject
}

// streamWrite is one attempt to append a message.
type streamWrite struct {
	stream string
	copy   *nats.Msg
	// isResend keeps the message from NATS subscribers, who otherwise get it together with the stream.
	isResend bool

	wasSent bool
	// err is nil if the stream has the message. The code QuotaExceeded says that the stream is full, and
	// InvalidArgument that it will never take the message. After any other, it may have the message or not.
	err      error
	response chan error
}

// write sends all messages in their order, and sets their results. They must not differ in isResend, because
// resends take another way, on which they could be overtaken.
func (w *streamWriter) write(ctx context.Context, writes []*streamWrite) {
	sent := 0
	for ; sent < len(writes); sent++ {
		if writes[sent].err = w.send(ctx, writes[sent]); writes[sent].err != nil {
			break
		}
		writes[sent].wasSent = true
	}

	// No message may overtake one that could not be sent.
	for _, write := range writes[min(sent+1, len(writes)):] {
		write.err = errUnavailable(write.stream, "an earlier message has failed")
	}
	w.await(ctx, writes[:sent])
}

// await collects the responses for as long as they keep coming.
func (w *streamWriter) await(ctx context.Context, writes []*streamWrite) {
	silence := time.NewTimer(responseTimeout)
	defer silence.Stop()

	for i, write := range writes {
		select {
		case write.err = <-write.response:
			silence.Reset(responseTimeout)
			continue
		case <-silence.C:
		case <-ctx.Done():
		}

		for _, rest := range writes[i:] {
			rest.err = w.abandon(rest)
		}
		return
	}
}

func (w *streamWriter) send(ctx context.Context, write *streamWrite) error {
	conn := w.bus.open()
	if conn == nil || !conn.IsConnected() {
		return errUnavailable(write.stream, "the NATS listener of this node is not running")
	}
	w.subscribing.Do(func() {
		w.inbox = mqttlink.InboxPrefix + rand.Text() + "."
		_, _ = conn.Subscribe(w.inbox+"*", w.receive) // fails only if the node is stopping

		// A resend takes another connection, so its response could come before the subscription.
		w.bus.flush()
	})

	link := w.bus.link()
	link.AwaitHold(ctx, write.copy.Subject)
	w.register(write)
	var err error
	if write.isResend {
		err = link.Resend(write.stream, write.copy)
	} else {
		err = conn.PublishMsg(write.copy)
	}
	if err == nil {
		return nil
	}

	_ = w.abandon(write)
	if errors.Is(err, nats.ErrMaxPayload) || errors.Is(err, nats.ErrBadHeaderMsg) {
		return errs.New(errs.InvalidArgument, "stream %q cannot take the message: %v", write.stream, err)
	}
	return errUnavailable(write.stream, err.Error())
}

// register gives a message its reply subject.
func (w *streamWriter) register(write *streamWrite) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.lastReply++
	write.copy.Reply = w.inbox + strconv.FormatUint(w.lastReply, 36)
	write.response = make(chan error, 1)
	w.pending[write.copy.Reply] = write
}

// abandon ends the wait for a response, and returns the result so far.
func (w *streamWriter) abandon(write *streamWrite) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	delete(w.pending, write.copy.Reply)
	select {
	case err := <-write.response:
		return err
	default:
		return errUnavailable(write.stream, "it does not respond")
	}
}

func (w *streamWriter) receive(m *nats.Msg) {
	w.mu.Lock()
	defer w.mu.Unlock()

	write := w.pending[m.Subject]
	if write == nil {
		return
	}
	if isFromServer, err := parseResponse(write.stream, m); isFromServer {
		delete(w.pending, m.Subject)
		write.response <- err
	}
}

// parseResponse returns the result of a write. Any subscriber of the subject may respond too, which proves nothing.
func parseResponse(stream string, m *nats.Msg) (isFromServer bool, _ error) {
	if len(m.Data) == 0 && m.Header.Get("Status") == "503" {
		return true, errUnavailable(stream, "it has no leader")
	}

	var response struct {
		Stream string `json:"stream"`
		Error  *struct {
			Status      int    `json:"code"`
			Code        int    `json:"err_code"`
			Description string `json:"description"`
		} `json:"error"`
	}
	if json.Unmarshal(m.Data, &response) != nil || response.Stream != stream {
		return false, nil
	}

	switch e := response.Error; {
	case e == nil:
		return true, nil
	case e.Code == codeAccountFull, e.Code == codeServerFull:
		return true, errs.New(errs.QuotaExceeded,
			"stream %q is full; purge it, raise mq.nats.stream_bytes (memory_bytes for a stream in memory), or free some disk space", stream)
	case e.Code == codeStoreFailed && strings.Contains(e.Description, "exceeded"):
		return true, errs.New(errs.QuotaExceeded,
			"stream %q is full (%s); consume or purge its messages, or raise its limit", stream, e.Description)
	case e.Status == http.StatusBadRequest, e.Code == codeStoreFailed && strings.Contains(e.Description, "large"):
		return true, errs.New(errs.InvalidArgument, "stream %q has rejected the message: %s", stream, e.Description)
	default:
		return true, errUnavailable(stream, e.Description)
	}
}

func errUnavailable(stream, why string) error {
	return errs.New(errs.Unavailable, "stream %q is unavailable: %s; if that lasts, `nekoq cluster attention` says why", stream, why)
}
