package hosts_test

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/hosts/api"
	backupapi "nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

var packageOwner = api.AppRef{Name: "shop"}

// testPackage is a tar file with random content.
type testPackage struct {
	api.Package
	path    string
	content []byte
}

func newTestPackage(t *testing.T, size int) *testPackage { return newPackageOfFile(t, "data", size) }

func newPackageOfFile(t *testing.T, name string, size int) *testPackage {
	t.Helper()
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	require.NoError(t, w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(size)}))
	_, err := io.CopyN(w, rand.Reader, int64(size))
	require.NoError(t, errors.Join(err, w.Close()))

	sum := sha256.Sum256(archive.Bytes())
	p := &testPackage{api.Package{Hash: hex.EncodeToString(sum[:]), Size: int64(archive.Len())}, filepath.Join(t.TempDir(), "package.tar"), archive.Bytes()}
	require.NoError(t, os.WriteFile(p.path, p.content, 0o600))
	return p
}

func (p *testPackage) ref(app api.AppRef) *api.PackageRef {
	return &api.PackageRef{AppRef: app, Hash: p.Hash}
}

func (p *testPackage) part(app api.AppRef, from, to int64) *api.PackagePart {
	return &api.PackagePart{PackageRef: *p.ref(app), Size: p.Size, Offset: from, Data: p.content[from:to]}
}

func (p *testPackage) fileOn(n *process.Nekoq) string {
	return filepath.Join(n.Dir, "hosts", "packages", p.Hash)
}

func (p *testPackage) isAt(path string) error {
	got, err := os.ReadFile(path)
	if err == nil && !bytes.Equal(got, p.content) {
		err = fmt.Errorf("%s has other content", path)
	}
	return err
}

func (p *testPackage) damageOn(t *testing.T, n *process.Nekoq) {
	damaged := bytes.Clone(p.content)
	damaged[len(damaged)/2] ^= 1
	require.NoError(t, os.WriteFile(p.fileOn(n), damaged, 0o600))
}

func (c *cluster) uploadPackage(cl *client.Client, app api.AppRef, p *testPackage) {
	c.T.Helper()
	got, err := cl.Packages().Upload(c.T.Context(), app, p.path)
	require.NoError(c.T, err)
	require.Equal(c.T, p.Package, got)
}

func (c *cluster) downloadPackage(cl *client.Client, app api.AppRef, p *testPackage) error {
	path := filepath.Join(c.T.TempDir(), "download")
	if err := cl.Packages().DownloadOf(c.T.Context(), app, p.Package, path); err != nil {
		return err
	}
	return p.isAt(path)
}

func (c *cluster) awaitPackageOn(p *testPackage, nodes ...*process.Nekoq) {
	c.T.Helper()
	for _, n := range nodes {
		c.Eventually(n.ID+" has the package", func(context.Context) error { return p.isAt(p.fileOn(n)) })
	}
}

// connectOnlyTo returns a client that never changes node.
func (c *cluster) connectOnlyTo(n *process.Nekoq) *client.Client {
	cl, err := client.New(client.Config{Endpoints: []string{n.Native}, NoDiscovery: true, TLS: n.TLS, Token: n.Token, Timeout: wait.Timeout})
	require.NoError(c.T, err)
	c.T.Cleanup(func() { _ = cl.Close() })
	return cl
}

// packageRequest sends a request for a path below /v1/hosts/apps.
func (c *cluster) packageRequest(method, path string, body []byte) (status int, response string) {
	c.T.Helper()
	req, err := http.NewRequestWithContext(c.T.Context(), method, c.Nodes[0].URL("/v1/hosts/apps/"+path), bytes.NewReader(body))
	require.NoError(c.T, err)
	if method == http.MethodPut {
		req.Header.Set("Idempotency-Key", "always the same") // storing it would hold the whole body in memory
	}
	if len(body) > api.PartBytes {
		req.Header.Set("Expect", "100-continue") // as curl does
	}

	res, err := c.Nodes[0].Do(req)
	require.NoError(c.T, err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	require.NoError(c.T, err)
	return res.StatusCode, string(b)
}

// releasePackage uploads a package and completes a release of it, on no host.
func (c *cluster) releasePackage(app api.AppRef, p *testPackage) {
	c.T.Helper()
	var applied api.AppliedApp
	c.Eventually("the package is applied before it is collected", func(ctx context.Context) (err error) {
		if _, err = c.Client.Packages().Upload(ctx, app, p.path); err == nil {
			applied, err = c.Client.Apps().Apply(ctx, app, specOfPackage(p))
		}
		return err
	})
	c.Eventually("the release completes", func(ctx context.Context) error {
		got, err := c.Client.Apps().Get(ctx, app)
		if err == nil && got.Current != applied.Latest.Number {
			err = fmt.Errorf("the app is %s", got.State)
		}
		return err
	})
}

func specOfPackage(p *testPackage) api.AppSpec {
	return api.AppSpec{Package: map[string]string{api.AnyPlatform: p.Hash}, Command: []string{"/bin/sleep", "600"}}
}

func (c *cluster) uploadedBytes(n *process.Nekoq) (total float64) {
	c.T.Helper()
	metrics, err := n.Get(c.T.Context(), "/metrics")
	require.NoError(c.T, err)
	_, value, _ := strings.Cut(string(metrics), "\nnekoq_hosts_package_uploaded_bytes_total ")
	_, err = fmt.Sscan(value, &total)
	require.NoError(c.T, err)
	return total
}

func TestPackagesInACluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, process.StableLeader()...)
	ctx, a, b, last := t.Context(), c.Nodes[0], c.Nodes[1], c.Nodes[2]
	viaA, viaB, viaLast := c.connectOnlyTo(a), c.connectOnlyTo(b), c.connectOnlyTo(last)

	// An upload resumes through another node, and a known package is not sent again.
	p := newTestPackage(t, 3*api.PartBytes)
	_, err := client.Call(ctx, viaA, &api.UploadPackage, p.part(packageOwner, 0, api.PartBytes))
	require.NoError(t, err)
	c.Eventually("another node finds the upload", func(ctx context.Context) error {
		found, err := client.Call(ctx, viaB, &api.UploadPackage, p.part(packageOwner, 0, 0))
		if err == nil && *found != (api.Upload{Node: a.ID, Offset: api.PartBytes}) {
			err = fmt.Errorf("it found %+v", found)
		}
		return err
	})
	next := p.part(packageOwner, api.PartBytes, 2*api.PartBytes)
	next.Node = a.ID
	_, err = client.Call(ctx, viaB, &api.UploadPackage, next)
	require.NoError(t, err)
	assert.EqualValues(t, 2*api.PartBytes, c.uploadedBytes(a))

	c.uploadPackage(viaB, packageOwner, p)
	lacking := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *process.Nekoq) bool { return p.isAt(p.fileOn(n)) == nil })
	assert.LessOrEqual(t, len(lacking), 1, "a majority has the file when the upload returns")
	c.uploadPackage(viaLast, packageOwner, p)
	assert.Zero(t, c.uploadedBytes(last))
	c.awaitPackageOn(p, c.Nodes...)

	// A damaged copy is replaced, though the first node that is asked may have a damaged one too.
	p.damageOn(t, a)
	p.damageOn(t, b)
	require.NoError(t, c.downloadPackage(viaB, packageOwner, p))
	require.NoError(t, c.downloadPackage(viaA, packageOwner, p))
	require.NoError(t, os.Remove(p.fileOn(last)))
	require.NoError(t, c.downloadPackage(viaLast, packageOwner, p))

	// An upload survives the loss of its node, which copies the package when it is back.
	missed := newTestPackage(t, 2*api.PartBytes)
	_, err = client.Call(ctx, viaLast, &api.UploadPackage, missed.part(packageOwner, 0, api.PartBytes))
	require.NoError(t, err)
	last.Kill()
	c.uploadPackage(c.Client, packageOwner, missed)
	assert.NoError(t, errors.Join(missed.isAt(missed.fileOn(a)), missed.isAt(missed.fileOn(b))))
	c.Restart(last)
	c.awaitPackageOn(missed, last)
}

func TestPackageNeedsAMajorityOfCopies(t *testing.T) {
	t.Parallel()
	c := startCluster(t, process.StableLeader()...)
	for _, n := range c.Nodes[1:] { // a file in the place of the directory
		require.NoError(t, os.MkdirAll(filepath.Join(n.Dir, "hosts"), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(n.Dir, "hosts", "packages"), nil, 0o600))
	}

	p := newTestPackage(t, 1000)
	status, body := c.packageRequest(http.MethodPut, "shop/packages/"+p.Hash, p.content)
	assert.Equal(t, http.StatusServiceUnavailable, status, body)
	_, err := client.Call(t.Context(), c.Client, &api.GetPackage, p.ref(packageOwner))
	assert.Equal(t, errs.NotFound, errs.CodeOf(err))

	require.NoError(t, os.Remove(filepath.Join(c.Nodes[1].Dir, "hosts", "packages")))
	c.uploadPackage(c.Client, packageOwner, p)
	assert.NoError(t, p.isAt(p.fileOn(c.Nodes[1])))
}

func TestPackageTransfersResumeAfterARestart(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	ctx, node, p := t.Context(), c.Nodes[0], newTestPackage(t, 2*api.PartBytes)

	// Repeated and overlapping parts add only what is new, and one after a gap adds nothing.
	for _, step := range []struct{ from, to, offset int64 }{{0, 1000, 1000}, {0, 1000, 1000}, {500, 2000, 2000}, {3000, 4000, 2000}} {
		upload, err := client.Call(ctx, c.Client, &api.UploadPackage, p.part(packageOwner, step.from, step.to))
		require.NoError(t, err)
		assert.Equal(t, step.offset, upload.Offset)
	}
	node.Kill()
	c.Restart(node)
	c.uploadPackage(c.Client, packageOwner, p)
	assert.EqualValues(t, p.Size-2000, c.uploadedBytes(node))

	// The start of the node's copy is not needed, so its damage goes unnoticed.
	path := filepath.Join(t.TempDir(), "download")
	require.NoError(t, os.WriteFile(path+".part", p.content[:p.Size-100], 0o600))
	p.damageOn(t, node)
	require.NoError(t, c.Client.Packages().DownloadOf(ctx, packageOwner, p.Package, path))
	assert.NoError(t, p.isAt(path))

	// A package without an intact copy can be uploaded again.
	assert.ErrorContains(t, c.downloadPackage(c.Client, packageOwner, p), "upload it again")
	c.uploadPackage(c.Client, packageOwner, p)
	require.NoError(t, os.WriteFile(path+".part", []byte("something else"), 0o600))
	require.NoError(t, c.Client.Packages().DownloadOf(ctx, packageOwner, p.Package, path))
	assert.NoError(t, p.isAt(path))
}

func TestPackagesOverHTTP(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t, "hosts.max_package_total_bytes=37748736", "doors.memory_bytes=33554432")
	p, other := newTestPackage(t, 33<<20), newTestPackage(t, 1000)
	at, otherAt := "shop/packages/"+p.Hash, "shop/packages/"+other.Hash

	for _, step := range []struct {
		method, path string
		body         []byte
		status       int
		want         string
	}{
		{"PUT", otherAt, p.content[:other.Size], 400, "do not match"},
		{"GET", otherAt, nil, 404, "not found"},
		{"PUT", "shop/packages/abc", other.content, 400, "64 lowercase hexadecimal"},
		{"PUT", otherAt + "?area=no%20name", other.content, 400, "area"},
		{"PUT", otherAt, nil, 400, "size"},
		{"PUT", otherAt + "?size=1073741825", nil, 413, "1 GiB"},
		{"PUT", otherAt + "?size=10", other.content, 400, "offset"},

		{"PUT", fmt.Sprint(otherAt, "?size=", other.Size), other.content[:100], 200, `"offset":100,"complete":false`},
		{"PUT", otherAt + "?offset=200", other.content[200:], 409, "only 100 bytes"},
		{"PUT", otherAt + "?offset=100", other.content[100:], 200, `"complete":true`},
		{"PUT", at, p.content, 200, `"complete":true`},
		{"PUT", "shop/packages/" + strings.Repeat("0", 64) + "?size=4194304", nil, errs.InfoOf(errs.QuotaExceeded).Status, "hosts.max_package_total_bytes"},
		{"PUT", "till/packages/" + p.Hash, p.content, 200, `"complete":true`}, // the same file counts once

		{"GET", at, nil, 200, fmt.Sprintf(`"size":%d`, p.Size)},
		{"GET", "shop/packages?limit=1", nil, 200, "next_page_token"},
		{"GET", at + "/content?offset=99999999", nil, 400, "offset"},
		{"DELETE", at, nil, 204, ""},
		{"GET", at + "/content", nil, 404, "not found"},
	} {
		status, body := c.packageRequest(step.method, step.path, step.body)
		assert.Equal(t, step.status, status, "%s %s: %s", step.method, step.path, body)
		assert.Contains(t, body, step.want, "%s %s", step.method, step.path)
	}

	_, content := c.packageRequest("GET", "till/packages/"+p.Hash+"/content", nil)
	assert.True(t, content == string(p.content))
	_, content = c.packageRequest("GET", otherAt+"/content?offset=600", nil)
	assert.Equal(t, string(other.content[600:]), content)

	list, err := client.Call(t.Context(), c.Client, &api.ListPackages, &api.ListPackagesRequest{AppRef: packageOwner})
	require.NoError(t, err)
	require.Len(t, list.Packages, 1)
	assert.Equal(t, other.Package, list.Packages[0].Package)

	other.damageOn(t, c.Nodes[0])
	status, body := c.packageRequest("GET", otherAt+"/content", nil)
	assert.Equal(t, http.StatusNotFound, status)
	assert.Contains(t, body, "no node has an intact copy")
}

func TestPackagesKeepTheDiskReserve(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t, "cluster.disk_reserve_bytes=1125899906842624")
	p := newTestPackage(t, 1000)
	status, body := c.packageRequest("PUT", "shop/packages/"+p.Hash, p.content)
	assert.Equal(t, http.StatusInsufficientStorage, status)
	assert.Contains(t, body, "cluster.disk_reserve_bytes")
	assert.NoDirExists(t, filepath.Dir(p.fileOn(c.Nodes[0])))
}

func TestAPackageHashGivesNoAccess(t *testing.T) {
	t.Parallel()
	c := startCluster(t, process.StableLeader()...)
	ctx, p, unfinished, otherApp := t.Context(), newTestPackage(t, 1000), newTestPackage(t, 1000), api.AppRef{Name: "till"}
	c.uploadPackage(c.Client, packageOwner, p)
	_, err := client.Call(ctx, c.Client, &api.UploadPackage, unfinished.part(packageOwner, 0, unfinished.Size-1))
	require.NoError(t, err)

	// Another app can neither skip the upload, nor finish one, nor use or read the package.
	for _, known := range []*testPackage{p, unfinished} {
		upload, err := client.Call(ctx, c.Client, &api.UploadPackage, known.part(otherApp, known.Size-1, known.Size))
		require.NoError(t, err)
		assert.Equal(t, api.Upload{Node: upload.Node}, *upload)
	}
	_, err = c.Client.Apps().Apply(ctx, otherApp, specOfPackage(p))
	assert.ErrorContains(t, err, p.Hash)
	assert.Equal(t, errs.NotFound, errs.CodeOf(c.downloadPackage(c.Client, otherApp, p)))

	// The right to write one app is enough to upload for it, and for no other.
	ann := c.Connect(strings.TrimSpace(c.MustNekoq("auth", "token", "create", "--rule", "allow write app/default/till", "--rule", "allow read package/default/till")))
	_, err = ann.Packages().Upload(ctx, packageOwner, p.path)
	assert.Equal(t, errs.Forbidden, errs.CodeOf(err))
	assert.Equal(t, errs.Forbidden, errs.CodeOf(c.downloadPackage(ann, packageOwner, p)))
	c.uploadPackage(ann, otherApp, unfinished)
	assert.NoError(t, c.downloadPackage(ann, otherApp, unfinished))

	// A host reads a package only as a host, and only when one of its apps uses it.
	key := api.HostKey{Host: "web1", Hardware: strings.Repeat("a", 64), Secret: rand.Text()}
	keyHash := sha256.Sum256([]byte(key.Secret))
	enrol := &api.EnrolRequest{Token: c.invite(api.InviteRequest{}), KeyHash: keyHash[:], Hardware: key.Hardware, Facts: api.Facts{OS: "linux", Arch: "amd64"}}
	enrol.Host = key.Host
	_, err = client.Call(ctx, c.Client, &api.Enrol, enrol)
	require.NoError(t, err)

	host, path := c.Connect(key.Token()), filepath.Join(t.TempDir(), "download")
	assert.Equal(t, errs.Forbidden, errs.CodeOf(host.Packages().Download(ctx, p.Package, path)))
	assert.Equal(t, errs.Forbidden, errs.CodeOf(c.downloadPackage(host, packageOwner, p)))

	_, err = c.Client.Apps().Apply(ctx, packageOwner, specOfPackage(p))
	require.NoError(t, err)
	c.Eventually("the host may download", func(ctx context.Context) error { return host.Packages().Download(ctx, p.Package, path) })
	assert.NoError(t, p.isAt(path))
}

// go-getter#175, nomad#16167
func TestAnUnsafePackageLeavesTheOldReleaseRunning(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	c.startAgent("web1")
	apply := func(p *testPackage) (api.Release, api.Instance) {
		c.uploadPackage(c.Client, packageOwner, p)
		spec := specOfPackage(p)
		spec.Update.HealthyFor = operation.Duration(100 * time.Millisecond)
		_, err := c.Client.Apps().Apply(t.Context(), packageOwner, spec)
		require.NoError(t, err)

		var app api.App
		c.Eventually("the rollout ends", func(ctx context.Context) (err error) {
			if app, err = c.Client.Apps().Get(ctx, packageOwner); err == nil && (app.State != api.AppRunning || app.Healthy != 1) {
				err = fmt.Errorf("the app is %s with %d healthy instances", app.State, app.Healthy)
			}
			return err
		})
		return app.Latest, app.Instances[0]
	}

	_, before := apply(newTestPackage(t, 1000))
	require.NotZero(t, before.PID)
	release, after := apply(newPackageOfFile(t, "../x", 1000))
	assert.Equal(t, api.ReleaseFailed, release.State)
	assert.Contains(t, release.Error, `"../x"`)
	assert.Equal(t, before.PID, after.PID)
}

func TestUnusedPackagesAndAbandonedUploadsAreCollected(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t, "hosts.package_grace=1s")
	ctx, used, unused, abandoned := t.Context(), newTestPackage(t, 1000), newTestPackage(t, 1000), newTestPackage(t, 1000)
	dir := filepath.Dir(used.fileOn(c.Nodes[0]))
	awaitFiles := func(want ...string) {
		c.Eventually("only the used packages are left", func(context.Context) error {
			left, _ := filepath.Glob(dir + "/[0-9a-f]*")
			partial, _ := filepath.Glob(dir + "/partial/*")
			if len(partial) > 0 || !slices.Equal(left, want) {
				return fmt.Errorf("there are %v and %v", left, partial)
			}
			return nil
		})
	}

	c.releasePackage(packageOwner, used)
	c.uploadPackage(c.Client, packageOwner, used) // a stall longer than the grace period may have cost it its file
	c.uploadPackage(c.Client, packageOwner, unused)
	_, err := client.Call(ctx, c.Client, &api.UploadPackage, abandoned.part(packageOwner, 0, 100))
	require.NoError(t, err)
	awaitFiles(used.fileOn(c.Nodes[0]))

	_, err = client.Call(ctx, c.Client, &api.DeletePackage, used.ref(packageOwner))
	assert.Equal(t, errs.FailedPrecond, errs.CodeOf(err))
	require.NoError(t, c.Client.Apps().Delete(ctx, packageOwner))
	awaitFiles()
}

func TestBackupsHoldTheCurrentAndPreviousPackages(t *testing.T) {
	t.Parallel()
	c := startLocalSwitch(t)
	node, file := c.Nodes[0], filepath.Join(c.Dir, "backup.nqb")
	old, previous, current, lost := newTestPackage(t, 1000), newTestPackage(t, 1000), newTestPackage(t, 2<<20), newTestPackage(t, 1000)
	for _, p := range []*testPackage{old, previous, current} {
		c.releasePackage(packageOwner, p)
	}
	c.releasePackage(api.AppRef{Name: "till"}, lost)
	lost.damageOn(t, node)

	assert.Contains(t, c.MustNekoq("backup", file, "--allow-incomplete"), "incomplete: it lacks packages of which no intact copy could be reached: "+lost.Hash)
	var checked backupapi.Checked
	require.NoError(t, json.Unmarshal([]byte(c.MustNekoq("backup", "verify", file, "--allow-incomplete", "--output", "json")), &checked))
	assert.ElementsMatch(t, []backupapi.PackageFile{backupapi.PackageFile(previous.Package), backupapi.PackageFile(current.Package)}, checked.Manifest.Packages)

	node.Kill()
	require.NoError(t, os.RemoveAll(node.Dir))
	c.MustNekoq("restore", file, "--data-dir", node.Dir)
	c.Restart(node)

	assert.NoError(t, c.downloadPackage(c.Client, packageOwner, current))
	assert.NoError(t, c.downloadPackage(c.Client, packageOwner, previous))
	assert.ErrorContains(t, c.downloadPackage(c.Client, packageOwner, old), "upload it again")
	c.uploadPackage(c.Client, packageOwner, old)
	assert.NoError(t, c.downloadPackage(c.Client, packageOwner, old))
}
