package manual

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// TestRecipes runs the blocks of the recipes that TestExamples leaves out, with authentication enabled.
func TestRecipes(t *testing.T) {
	slow.Test(t, "needs the built binary, gunicorn, FastAPI, Celery, kube-apiserver and PostgreSQL")
	t.Parallel()
	binDir := installBinary(t)
	bin := filepath.Join(binDir, "nekoq")

	// Debian's modules come without their commands, and only its own interpreter sees them.
	require.NoError(t, os.Symlink(debianPython, filepath.Join(binDir, "python3")))
	for _, module := range []string{"gunicorn", "uvicorn", "celery"} {
		script := "#!/bin/sh\nexec " + debianPython + " -m " + module + ` "$@"`
		require.NoError(t, os.WriteFile(filepath.Join(binDir, module), []byte(script), 0o700))
	}

	local := harness.StartLocalSwitch(t, bin, process.WithAMQP)
	local.MustNekoq("auth", "user", "set", "admin", "--role", "root")
	token := local.MustNekoq("auth", "token", "create", "--for", "admin")
	local.MustNekoq("auth", "enable")
	local.Nodes[0].Token = strings.TrimSpace(token)

	t.Run("web app", func(t *testing.T) { newRecipe(t, binDir, local).webApp() })
	t.Run("Celery", func(t *testing.T) { newRecipe(t, binDir, local).celery() })
	t.Run("outbox", func(t *testing.T) { newRecipe(t, binDir, local).outbox() })
	t.Run("Kubernetes", func(t *testing.T) {
		newRecipe(t, binDir, harness.StartCluster(t, bin, process.StableLeader("tls.client_name=cn")...)).kubernetes()
	})
}

// recipe is the shell of an administrator who follows the page.
type recipe struct {
	*shell
	cluster *harness.Cluster
	page    string
}

func newRecipe(t *testing.T, binDir string, c *harness.Cluster) recipe {
	sdk, err := filepath.Abs(filepath.Join(root, "client/python/src"))
	require.NoError(t, err)

	u := newUser(t, binDir)
	u.env = slices.Concat(u.env, c.Env(c.Nodes[0].Token), []string{"PYTHONPATH=" + sdk, "PYTHONUNBUFFERED=1", "PYTHONDONTWRITEBYTECODE=1"})
	return recipe{startShell(t, u), c, "docs/start/recipes.md"}
}

// block returns the first block that contains a text, after replacing pairs of strings that it must contain too.
func (r recipe) block(text string, replace ...string) string {
	blocks := readPage(r.t, r.page).blocks
	i := slices.IndexFunc(blocks, func(b block) bool { return strings.Contains(b.text(), text) })
	require.NotEqual(r.t, -1, i, "no block contains %q", text)

	for pair := range slices.Chunk(replace, 2) {
		require.Contains(r.t, blocks[i].text(), pair[0])
	}
	return strings.NewReplacer(replace...).Replace(strings.TrimSpace(blocks[i].text()))
}

// save writes the block that begins with the name of its file.
func (r recipe) save(file string, replace ...string) {
	r.do("cat > " + file + " <<'END'\n" + r.block("# "+file, replace...) + "\nEND")
}

// do runs commands that must all succeed, and returns their output.
func (r recipe) do(script string) string {
	r.t.Helper()
	status, err := r.run("failed=0; trap failed=1 ERR\n" + script + "\nreturn $failed")
	require.NoError(r.t, err, "%s\n%s", script, r.output())
	require.Zero(r.t, status, "%s\n%s", script, r.output())
	return r.output()
}

// await repeats a command until it prints a text. The last background job must keep running, and log to server.log.
func (r recipe) await(script, text string) {
	r.t.Helper()
	wait.NoError(r.t, script+" prints "+text, func() error {
		if out := r.do("sleep 0.2; " + script + " || true"); !strings.Contains(out, text) {
			return fmt.Errorf("%s\n%s", out, r.do("tail -20 server.log; kill -0 $!"))
		}
		return nil
	})
}

// key returns a new KEY:SECRET of a service account.
func (r recipe) key(account string) string {
	var key struct{ Key, Secret string }
	require.NoError(r.t, json.Unmarshal([]byte(r.do("nekoq auth service key create -o json "+account)), &key))
	return key.Key + ":" + key.Secret
}

func (r recipe) webApp() {
	r.do(r.block("topics create visits"))
	createRole, _, _ := strings.Cut(r.block("auth app storefront", "$ ", ""), "\n")
	r.do(createRole)
	asApp := "NEKOQ_TOKEN= NEKOQ_USER=" + r.key("storefront")

	r.save("wsgi.py")
	r.save("gunicorn.conf.py")
	r.save("asgi.py")
	r.do(`echo 'if "lifespan" in app.extra: app.router.lifespan_context = lifespan' >> asgi.py`) // Debian 12's FastAPI ignores the argument

	addr := ports.Addr(r.t)
	host, port, _ := net.SplitHostPort(addr)
	servers := r.block("svc register", "0.0.0.0", host, "8000", port, "--check", "--address "+host+" --interval 1s --grace 10m --check")
	for i, server := range strings.Split(servers, "\n") {
		r.do(asApp + " " + server + " &> server.log &")
		r.await("curl -s "+addr, "hello")
		r.await("cat server.log", "visit /")
		r.await("nekoq svc show storefront", "passing")

		greeting := fmt.Sprint("hello-", i)
		r.do("nekoq config publish default/storefront/greeting " + greeting)
		r.await("curl -s "+addr, greeting)

		r.do("kill $!; wait $!")
		require.NotContains(r.t, r.do("nekoq svc show storefront || true"), addr)
		require.NotContains(r.t, r.do("cat server.log"), "only in the parent")
	}
}

func (r recipe) celery() {
	r.do(r.block("auth app tasks"))
	r.save("tasks.py", "127.0.0.1:5672", r.key("tasks")+"@"+r.cluster.Nodes[0].AMQP)
	require.Regexp(r.t, `(?m)^42$`, r.do(r.block("celery -A", "worker &", "worker --concurrency 1 &> server.log &")))
	r.do("kill -9 -- -$!")
}

func (r recipe) outbox() {
	postgres := pipelinestest.NewPostgres(r.t, pipelinestest.PostgresOptions{})
	r.do(fmt.Sprintf("PATH=%q:$PATH DATABASE_URL=%q", postgres.Bin, postgres.Database(r.t)))

	r.do(r.block("CREATE TABLE outbox"))
	commit, shown, _ := strings.Cut(r.block("COMMIT"), "# ")
	require.Contains(r.t, r.do(commit), shown)

	r.do("nekoq mq sub invoice-mail --raw &> server.log &")
	r.do(`psql "$DATABASE_URL" -c "BEGIN; INSERT INTO outbox VALUES (2, '2'); ROLLBACK" \
		-c "INSERT INTO outbox VALUES (3, '3'); DELETE FROM outbox" -c "INSERT INTO outbox VALUES (4, '4')"`)
	r.await("cat server.log", `{"id":3,"event":3}`)
	r.await("cat server.log", `{"id":4,"event":4}`)
	require.NotContains(r.t, r.do("cat server.log"), `"id":2`)
	require.NotContains(r.t, r.do("cat server.log"), "null", "deletes are dropped")
	r.do("nekoq pipeline delete outbox --yes")
}

func (r recipe) kubernetes() {
	r.page = "docs/reference/recipes.md"
	cache, err := os.UserCacheDir()
	require.NoError(r.t, err)
	r.do(fmt.Sprintf("PATH=%q:$PATH", filepath.Join(cache, "nekoq/kubernetes-server/bin")))
	r.do(r.block("role set kubernetes"))
	r.do(`cp "$NEKOQ_CA" ca.pem; openssl ecparam -genkey -name prime256v1 -noout -out signing.pem; echo token,admin,1,system:masters > tokens.csv`)

	addr, nodes := ports.Addr(r.t), r.cluster.Nodes
	host, port, _ := net.SplitHostPort(addr)
	r.do("GOGC=400 " + r.block("--etcd-servers", "nekoq1:2379", nodes[0].Etcd, "nekoq2:2379", nodes[1].Etcd, "nekoq3:2379", nodes[2].Etcd) +
		" --bind-address=" + host + " --advertise-address=" + host + " --secure-port=" + port + " --endpoint-reconciler-type=none" +
		" --cert-dir=. --token-auth-file=tokens.csv --service-cluster-ip-range=10.0.0.0/24 --service-account-issuer=https://" + addr +
		" --service-account-key-file=signing.pem --service-account-signing-key-file=signing.pem &> server.log &")

	curl := "curl -sk -H 'Authorization: Bearer token' https://" + addr
	r.await(curl+"/readyz?verbose", "readyz check passed")
	maps := curl + "/api/v1/namespaces/default/configmaps"
	r.await(maps+` --json '{"metadata": {"name": "prices"}}'`, "AlreadyExists")
	r.await(maps+"?resourceVersion=0", "prices") // from the cache, which a watch fills

	r.cluster.Eventually("NekoQ has the object", func(ctx context.Context) error {
		_, err := r.cluster.Client.KV().Get(ctx, "/registry/configmaps/default/prices")
		return err
	})
	require.Empty(r.t, r.do("grep -m 3 PermissionDenied server.log || true"))
	r.do("kill -9 $!")
}
