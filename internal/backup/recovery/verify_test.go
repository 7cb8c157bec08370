package recovery

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/register"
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

func TestVerifyChecksAPackageThatOnlyAPastMomentNeeds(t *testing.T) {
	o := newOriginal(t)
	o.tool.RecentPackages = func(view *state.View) (map[string]int64, error) {
		if register.Get(view, "text") == "a" {
			return map[string]int64{"cafe": 1}, nil
		}
		return nil, nil
	}
	o.write("ab")
	o.uploadLog(2, 2)
	o.uploadLog(3, 3)

	_, err := o.tool.VerifyURL(t.Context(), o.repo, t.TempDir())
	require.ErrorContains(t, err, "packages/cafe")
}
