package manifest

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/manifest/api"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
)

func TestEachWarningNeedsItsConfirmation(t *testing.T) {
	r := newReport()
	r.add(&entry{kind: queueKind, name: "empty"}, api.Deleted, nil, "")
	r.add(&entry{kind: queueKind, name: "a"}, api.Deleted, nil, "it holds messages")
	r.add(&entry{kind: queueKind, name: "b"}, api.Deleted, nil, "it holds messages")

	require.ErrorContains(t, r.checkConfirmed(&api.ApplyManifestRequest{}), `queues "a"`)
	require.ErrorContains(t, r.checkConfirmed(&api.ApplyManifestRequest{Confirmed: []string{"queues/a", "topics/b"}}), `queues "b"`)
	require.Contains(t, errs.From(r.checkConfirmed(&api.ApplyManifestRequest{})).Details[0].Help, `list "queues/a", "queues/b" in confirmed`)
	require.NoError(t, r.checkConfirmed(&api.ApplyManifestRequest{Confirmed: []string{"queues/b", "queues/a"}}))
	require.NoError(t, r.checkConfirmed(&api.ApplyManifestRequest{Force: true}))
	require.NoError(t, r.checkConfirmed(&api.ApplyManifestRequest{DryRun: true}))
}

func TestAReportIsBounded(t *testing.T) {
	r := newReport()
	for i := range 4 * maxNotes {
		r.notef("note %d", i/2)
	}
	require.Equal(t, []string{"note 98", "further notes are left out"}, r.Notes[maxNotes-2:])

	half := []fielddiff.FieldChange{{Path: strings.Repeat("x", maxDiffBytes/2)}}
	r.add(&entry{kind: queueKind, name: "a"}, api.Changed, half, "")
	r.add(&entry{kind: queueKind, name: "b"}, api.Changed, half, "")
	require.NotEmpty(t, r.Changes[0].Fields)
	require.Empty(t, r.Changes[1].Fields)
}
