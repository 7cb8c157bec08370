package recovery

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/seal"
)

func TestVerifyNamesAKeyThatOnlyTheLogUses(t *testing.T) {
	o := newOriginal(t)
	rotated := seal.Key{2}
	o.repo.Keys = seal.NewKeyring(seal.Key{1}, rotated)
	o.write("a")
	o.uploadLog(2, 2)

	checked, err := o.tool.VerifyURL(t.Context(), o.repo, t.TempDir())
	require.NoError(t, err)
	require.Equal(t, []string{seal.Key{1}.ID(), rotated.ID()}, checked.ClusterKeys)
}

func TestVerifyTellsAWrongKeyFromDamage(t *testing.T) {
	o := newOriginal(t)
	o.write("a")
	o.uploadLog(2, 2)
	newest := o.uploadFull()
	o.repo.Keys = seal.NewKeyring(seal.Key{2})
	_, err := o.tool.VerifyURL(t.Context(), o.repo, t.TempDir())
	require.Equal(t, errs.FailedPrecond, errs.From(err).Code, err)

	o.damage(newest.Name())
	_, err = o.tool.VerifyURL(t.Context(), o.repo, t.TempDir())
	require.Equal(t, errs.Corrupt, errs.From(err).Code, err)
}
