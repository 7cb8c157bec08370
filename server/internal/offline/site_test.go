package offline

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
)

func TestOnlyASiteThatServesIsRecovered(t *testing.T) {
	require.Empty(t, siteStatus{mode: state.SiteActive}.refusal())
	require.Empty(t, siteStatus{mode: state.SiteHeld}.refusal())
	require.Empty(t, siteStatus{sawPromotion: true, uploads: true}.refusal(), "the marker was deleted")

	for status, want := range map[siteStatus]string{
		{mode: state.SiteReplaced}:                            "recovery.md#abandon-a-promotion",
		{mode: state.SiteActive, marked: true}:                "recovery.md#abandon-a-promotion",
		{mode: state.SiteHandedOver, marked: true}:            "recovery.md#abandon-a-promotion",
		{sawPromotion: true}:                                  "recovery.md#abandon-a-promotion",
		{sawPromotion: true, uploads: true, storeErr: io.EOF}: "recovery.md#abandon-a-promotion",
		{mode: state.SiteHandedOver}:                          "promote its standby",
		{mode: state.SiteHandingOver}:                         "promote its standby",
	} {
		require.Contains(t, status.refusal(), want)
	}
}
