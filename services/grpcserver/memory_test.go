package grpcserver

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/services/internal/link"
	"nekoq/services/testkit/wait"
)

// A client that has sent half of a large request, or reads no responses, does not block small requests of
// others. Once it has stalled, it loses its memory to a large request.
func TestUnfinishedRequestsShareMemory(t *testing.T) {
	const share = 3<<20 + 128<<10 // of a budget of 4 MiB
	for name, hold := range map[string]func(r *raw){
		"half a request": func(r *raw) {
			r.headers(3, false, r.request(unaryPath))
			r.data(3, false, message(3 << 20)[:5<<19])
		},
		"half a header": func(r *raw) {
			require.NoError(r.t, r.fr.WriteHeaders(http2.HeadersFrameParam{StreamID: 3, BlockFragment: r.request(unaryPath)}))
			for range 5 << 19 / maxFrameSize {
				require.NoError(r.t, r.fr.WriteContinuation(3, false, make([]byte, maxFrameSize)))
			}
		},
		"answers without a window": func(r *raw) {
			// Each stream holds its request and its response. Together they must fit into the share, or the
			// server may evict this client while it still writes.
			for i := range uint32(21) {
				r.headers(3+2*i, false, r.request(unaryPath))
				r.data(3+2*i, true, message(1<<16))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			room := link.NewBudget(4 << 20).Share()
			_, addr := serve(t, &echo{}, Options{Room: room})
			r := rawDial(t, addr)
			r.greet(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
			hold(r)
			// All of it: a call beside its last bytes could get the holder rejected instead.
			wait.For(t, "the request to take memory", func() bool { return room.Used() > 5<<19 })

			cc := dial(t, addr)
			got, err := call(wait.Context(t), cc, pattern(1000))
			require.NoError(t, err)
			require.Equal(t, pattern(1000), got)

			wait.For(t, "a large request to be served", func() bool {
				_, err := call(wait.Context(t), cc, pattern(3<<19))
				if err != nil {
					require.Contains(t, []codes.Code{codes.ResourceExhausted, codes.Unavailable}, status.Code(err), "%v", err)
					require.ErrorContains(t, err, "doors.memory_bytes")
				}
				return err == nil
			})
			wait.For(t, "the release of its memory", func() bool { return share-room.Used() >= 3<<20 })
		})
	}
}
