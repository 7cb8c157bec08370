package cli

import (
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"hash"
	"net/http"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/authpb"
	"golang.org/x/crypto/bcrypt"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/cmd/nekoq/internal/migrate/accounts"
	"nekoq/configs"
	"nekoq/services/access/accesstable"
	access "nekoq/services/access/api"
	"nekoq/services/access/rabbitmq"
	"nekoq/services/errs"
	migration "nekoq/services/migration/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// accountTarget is a node with authentication to which a migration has begun.
type accountTarget struct {
	*testing.T
	node *nodes.Node
	run  *migrate.Run
}

func newAccountTarget(t *testing.T, system string) accountTarget {
	node := nodes.Local(t, func(cfg *configs.Config) { cfg.AMQP.Listen, cfg.Consul.Listen = loopback.Addr(t), loopback.Addr(t) })
	n := accountTarget{t, node, &migrate.Run{Client: node.Client(), System: system, Report: migrate.NewReport(), Notef: t.Logf}}

	onTarget(n, &access.SetUser, &access.SetUserRequest{User: "root", Roles: &[]string{"root"}})
	token := onTarget(n, &access.CreateToken, &access.CreateTokenRequest{User: "root"})
	onTarget(n, &access.Enable, &access.EnableRequest{})

	n.run.Client = n.connect(token.Text)
	require.NoError(t, n.run.Begin(t.Context(), "source"))
	return n
}

func onTarget[Q, A any](n accountTarget, op *operation.Call[Q, A], req *Q) *A {
	n.Helper()
	response, err := client.Call(n.Context(), n.run.Client, op, req)
	require.NoError(n, err)
	return response
}

func (n accountTarget) connect(token string) *client.Client {
	return nodes.Connect(n.T, client.Config{Endpoints: []string{n.node.Config.Native.Listen}, NoDiscovery: true, Token: token})
}

func (n accountTarget) directory() *accesstable.Directory {
	return n.node.App.Replica().Current(accesstable.IndexName).(*accesstable.Directory)
}

// differences returns the names that Verify reports.
func (n accountTarget) differences(s *accounts.Set) (names []string) {
	n.run.Report = migrate.NewReport()
	require.NoError(n, s.Verify(n.Context(), n.run))

	for _, f := range n.run.Report.Differences {
		names = append(names, f.Name)
	}
	return names
}

func (n accountTarget) sync(s *accounts.Set) {
	n.Helper()
	require.NoError(n, s.Sync(n.Context(), n.run))
	require.Empty(n, n.differences(s))
}

func (n accountTarget) logsIn(user, password string) bool {
	_, err := client.Call(n.Context(), n.run.Client, &access.LogIn, &access.LogInRequest{User: user, Password: password})
	return err == nil
}

func (n accountTarget) can(user, action, resource string) bool {
	return onTarget(n, &access.Can, &access.CanRequest{User: user, Action: action, Resource: resource}).Allowed
}

func etcdUser(t *testing.T, name, password string, roles ...string) *authpb.User {
	hashed, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	require.NoError(t, err)
	return &authpb.User{Name: []byte(name), Password: hashed, Roles: roles, Options: &authpb.UserAddOptions{NoPassword: password == ""}}
}

func TestMigratedAccountsFollowTheSource(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newAccountTarget(t, migration.Etcd)
		onTarget(n, &access.SetRole, &access.SetRoleRequest{Role: "app", Rules: []string{"allow * *"}})
		onTarget(n, &access.SetUser, &access.SetUserRequest{User: "local"})

		roles := []*authpb.Role{{Name: []byte("app"), KeyPermission: []*authpb.Permission{{Key: []byte("a"), RangeEnd: []byte("b")}}}}
		users := []*authpb.User{etcdUser(t, "ann", "one", "app"), etcdUser(t, "local", "x", "app"), etcdUser(t, "root", "x"), etcdUser(t, "admin", "", "root")}
		for i := range access.MaxImportBatch {
			users = append(users, &authpb.User{Name: fmt.Append(nil, "user", i)})
		}
		source := func() *accounts.Set { return accounts.FromEtcd(true, users, roles) }

		n.sync(source())
		require.Contains(t, fmt.Sprint(n.run.Report.Changed), "user local NekoQ keeps")
		require.True(t, n.can("ann", "read", "key/a1") && n.can("admin", "write", "key/*"))
		require.False(t, n.can("ann", "write", "key/a1") || n.can("admin", "read", "secret/*") || n.can("local", "read", "key/a1"))
		require.False(t, n.logsIn("root", "x") || n.logsIn("admin", ""))

		// A login replaces the hash, which is neither a difference nor undone.
		require.True(t, n.logsIn("ann", "one"))
		revision := n.directory().Revision
		n.sync(source())
		require.Equal(t, revision, n.directory().Revision)

		users[0].Roles, roles[0].KeyPermission, users = nil, nil, users[:len(users)-1]
		require.ElementsMatch(t, []string{"ann", "etcd:app", "user31"}, n.differences(source()))
		n.sync(source())
		ann, _ := n.directory().User("ann")
		require.Contains(t, string(ann.Hash), "$argon2id$")

		// A new password on either side is a difference.
		onTarget(n, &access.SetUser, &access.SetUserRequest{User: "ann", Password: new("here")})
		require.Equal(t, []string{"ann"}, n.differences(source()))
		n.sync(source())
		users[0] = etcdUser(t, "ann", "two")
		n.sync(source())
		require.True(t, n.logsIn("ann", "two") && !n.logsIn("ann", "one"))

		require.NoError(t, n.run.SetPhase(t.Context(), migration.Aborting))
		require.NoError(t, accounts.Discard(t.Context(), n.run))
		require.Equal(t, []string{"local", "root"}, n.directory().UserNames())
		require.Equal(t, []string{"app"}, n.directory().RoleNames())
	})
}

func TestMigrationComparesAuthentication(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newAccountTarget(t, migration.Etcd)
		require.NoError(t, accounts.FromEtcd(false, nil, nil).Inspect(t.Context(), n.run))
		require.Contains(t, fmt.Sprint(n.run.Report.Changed), "give its clients credentials")

		withGuest := func(password string) *accounts.Set {
			return accounts.FromRabbitMQ(accounts.RabbitMQ{Definitions: rabbitmq.Definitions{Users: []rabbitmq.User{rabbitUser("guest", password, "md5", md5.New())}}})
		}
		onTarget(n, &access.Disable, &operation.Empty{})
		require.NoError(t, withGuest("guest").Inspect(t.Context(), n.run))

		for _, s := range []*accounts.Set{accounts.FromEtcd(true, nil, nil), accounts.FromConsul(accounts.ConsulACL{Enabled: true}), withGuest("other")} {
			require.Equal(t, errs.FailedPrecond, errs.CodeOf(s.Inspect(t.Context(), n.run)))
		}
	})
}

func TestMigratedConsulTokensExpireAndAreRevoked(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newAccountTarget(t, migration.Consul)
		source := accounts.FromConsul(accounts.ConsulACL{Enabled: true, DefaultPolicy: "allow", Tokens: []accounts.ConsulToken{
			{AccessorID: "a", SecretID: "brief", ExpirationTime: time.Now().Add(time.Minute).In(time.FixedZone("", 3600))},
			{AccessorID: "b", SecretID: "lasting", Description: "is lasting"},
		}})
		n.sync(source)
		require.NotContains(t, fmt.Sprint(onTarget(n, &access.ListTokens, &operation.Empty{})), "lasting")

		web := loopback.Client(t)
		works := func(secret string) bool {
			response, err := web.Get("http://" + n.node.Config.Consul.Listen + "/v1/kv/?keys&token=" + secret)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			return response.StatusCode == http.StatusOK
		}
		require.True(t, works("brief") && !works("a"))
		_, err := client.Call(t.Context(), n.connect("brief"), &access.CreateToken, &access.CreateTokenRequest{})
		require.Equal(t, errs.Forbidden, errs.CodeOf(err), "a new token would outlast this one")

		time.Sleep(time.Minute)
		require.True(t, works("lasting") && !works("brief"))

		onTarget(n, &access.DeleteToken, &access.TokenRequest{ID: "b"})
		require.False(t, works("lasting"))
		require.Equal(t, []string{"service/consul-b"}, n.differences(source))
	})
}

func rabbitUser(name, password, algorithm string, h hash.Hash) rabbitmq.User {
	h.Write([]byte("salt" + password))
	return rabbitmq.User{
		Name: name, HashingAlgorithm: "rabbit_password_hashing_" + algorithm, PasswordHash: base64.StdEncoding.EncodeToString(h.Sum([]byte("salt"))),
		Tags: rabbitmq.Tags{"monitoring"},
	}
}

func (n accountTarget) channel(user, password string) *amqp.Channel {
	socket, err := loopback.For(n.T).Dial(n.Context(), n.node.Config.AMQP.Listen)
	require.NoError(n, err)
	conn, err := amqp.Open(socket, amqp.Config{Vhost: "/", SASL: []amqp.Authentication{&amqp.PlainAuth{Username: user, Password: password}}})
	require.NoError(n, err)
	n.Cleanup(func() { _ = conn.Close() })

	ch, err := conn.Channel()
	require.NoError(n, err)
	require.NoError(n, ch.Confirm(false))
	return ch
}

func TestMigratedRabbitMQUsers(t *testing.T) {
	n := newAccountTarget(t, migration.RabbitMQ) // on real sockets, for the loopback address of guest
	source := accounts.FromRabbitMQ(accounts.RabbitMQ{Hosts: map[string]string{"": "/"}, Definitions: rabbitmq.Definitions{
		Users: []rabbitmq.User{
			rabbitUser("guest", "guest", "md5", md5.New()), rabbitUser("producer", "pä:ss", "sha256", sha256.New()), rabbitUser("consumer", "c", "sha512", sha512.New()),
		},
		Permissions: []accounts.RabbitPermission{{User: "guest", Configure: ".*"}, {User: "producer", Write: ".*"}, {User: "consumer", Configure: "^own$", Read: ".*"}},
	}})
	n.sync(source)
	require.False(t, n.logsIn("producer", "wrong"))

	_, err := n.channel("guest", "guest").QueueDeclare("q", true, false, false, false, nil)
	require.NoError(t, err)
	guest, _ := n.directory().User("guest")
	require.Contains(t, string(guest.Hash), "$argon2id$")
	require.Equal(t, []string{"rabbitmq:guest", "system:rabbitmq-monitoring"}, guest.Roles())
	require.False(t, guest.MayComeFrom("192.0.2.1:5"))

	publishes := func(ch *amqp.Channel) bool {
		confirm, err := ch.PublishWithDeferredConfirm("", "q", false, false, amqp.Publishing{})
		return err == nil && confirm.Wait()
	}
	producer, consumer := n.channel("producer", "pä:ss"), n.channel("consumer", "c")
	require.True(t, publishes(producer))
	_, err = producer.QueuePurge("q", false)
	require.ErrorContains(t, err, "403")

	_, received, err := consumer.Get("q", true)
	require.True(t, received, err)
	require.False(t, publishes(consumer))
	_, err = n.channel("consumer", "c").QueueDeclare("own", true, false, false, false, amqp.Table{"x-dead-letter-exchange": ""})
	require.ErrorContains(t, err, "exchange 'amq.default'")
	require.Empty(t, n.differences(source))

	// The migration of another broker does not own these users.
	for _, phase := range []string{migration.Frozen, migration.Opening, migration.Open} {
		require.NoError(t, n.run.SetPhase(t.Context(), phase))
	}
	require.NoError(t, n.run.Begin(t.Context(), "other"))
	require.NoError(t, accounts.Discard(t.Context(), n.run))
	require.Len(t, n.directory().UserNames(), 4)
}
