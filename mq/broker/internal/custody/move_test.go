package custody

import (
	"context"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

func TestReadersAreMovedAfterAnOriginThatHasFailed(t *testing.T) {
	var infos []*jetstream.StreamInfo
	for _, config := range []jetstream.StreamConfig{
		{Name: "origin"},
		{Name: "mirror", Mirror: &jetstream.StreamSource{Name: "origin"}},
		{Name: "other"},
		{Name: "both", Sources: []*jetstream.StreamSource{{Name: "other"}, {Name: "mirror"}}},
		{Name: "unaffected", Sources: []*jetstream.StreamSource{{Name: "other"}}},
	} {
		infos = append(infos, &jetstream.StreamInfo{Config: config})
	}

	var names []string
	for _, info := range postpone(infos) {
		names = append(names, info.Config.Name)
	}
	require.Equal(t, []string{"other", "unaffected", "origin", "mirror", "both"}, names)
}

func TestRestoreWithoutAResponseMayHaveTakenTheName(t *testing.T) {
	for _, lost := range []error{nil, nats.ErrConnectionClosed, context.DeadlineExceeded} {
		deps := MoverDeps{Folder: t.TempDir()}
		s := NewMover(t.Context(), deps)
		reject := func(context.Context, string, []byte) ([]byte, error) {
			return []byte(`{"error":{"code":400,"err_code":10130}}`), lost
		}
		_, err := s.BeginRestore(t.Context(), reject, &server.JSApiStreamRestoreRequest{Config: server.StreamConfig{Name: "s", Storage: server.FileStorage}})
		require.Error(t, err)

		afterRestart := NewMover(t.Context(), deps)
		require.Equal(t, lost != nil, afterRestart.begun.has("s"), err)
	}
}
