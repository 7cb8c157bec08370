package apps

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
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

func TestEachReleaseHasItsOwnFiles(t *testing.T) {
	r := newRig(t)
	release := func(number uint64, content string) *api.HostRelease {
		out := r.script(1, idle)
		out.Number, out.Files = number, map[string]string{"etc/conf": content + "\n"}
		out.Spec.Command = []string{"/bin/sh", "-c", "cat etc/conf; " + idle}
		return out
	}
	withoutPackage := release(3, "three")
	withoutPackage.Package = nil

	for i, next := range []*api.HostRelease{release(1, "one"), release(2, "two"), release(1, "one"), withoutPackage} {
		r.deploy(uint64(i+1), next)
		r.awaitLog(i + 1)
		r.restartAgent()
	}
	require.Equal(t, []string{"one", "two", "one", "three"}, r.awaitLog(4))
	r.with(func() { require.Equal(t, 2, r.downloads, "a rollback needs no download") })
}
