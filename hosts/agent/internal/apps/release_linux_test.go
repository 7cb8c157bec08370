package apps

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPackageIsUnpackedUnlessItIsASingleFile(t *testing.T) {
	r := newRig(t)
	unpacked := r.script(1, idle)
	unpacked.Spec.Command = []string{"/bin/sh", "-c", "ls; " + idle}
	r.deploy(1, unpacked)
	r.awaitLog(1)
	require.DirExists(t, r.path(releasesDir, shortHash(unpacked.Package.Hash+"/")), "where earlier agents have put it")

	single := *unpacked
	single.Number, single.Spec.PackageFile = 2, "shop.jar"
	r.deploy(2, &single)
	require.Equal(t, []string{"run", "shop.jar"}, r.awaitLog(2))
}
