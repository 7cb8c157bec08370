package amqp_test

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/amqp/internal/frame"
	access "nekoq/services/access/api"
	audit "nekoq/services/audit/api"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/doors/tlsdoor/tlstest"
	"nekoq/services/operation"
	peer "nekoq/services/peer/api"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// clients returns the users of the open AMQP connections.
func (b *broker) clients() (users []string) {
	for _, c := range call(b, &peer.GetClients, &peer.ClientsRequest{}).Clients {
		if c.Door == "amqp" {
			users = append(users, c.Name)
		}
	}
	return users
}

func TestLogin(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		guest := b.raw()
		token := b.addUser("ann")
		call(b, &access.SetUser, &access.SetUserRequest{User: "ann", Password: new("pass:word")})
		guest.expectClose(frame.ConnectionForced, "")
		wait.For(t, "the guest is gone", func() bool { return b.clients() == nil })

		for _, login := range []amqp091.Authentication{
			&amqp091.PlainAuth{Username: "ann", Password: "pass:word"},
			&amqp091.AMQPlainAuth{Username: "ann", Password: "pass:word"},
			&amqp091.AMQPlainAuth{Username: "root", Password: token},
			&amqp091.PlainAuth{Password: token},
		} {
			_, err := b.tryDial(login)
			require.NoError(t, err)
		}
		require.Equal(t, slices.Repeat([]string{"ann"}, 4), b.clients())

		b.rawSocket().logIn("", "").expectClose(frame.AccessRefused, "not valid")
		for i := range 10 {
			b.rawSocket().logIn("guest", "guess"+strconv.Itoa(i)).expectClose(frame.AccessRefused, "ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN")
		}
		b.rawSocket().logIn("guest", "guest").expectClose(frame.ResourceError, "too many")
		wait.For(t, "the audit record", func() bool {
			return len(call(b, &audit.List, &audit.ListRequest{Filter: audit.Filter{Door: "amqp", Action: "log-in", Result: "refused"}}).Lines) > 0
		})
	})
}

func TestNameWithColons(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		for name, password := range map[string]string{"a": "b:c", "a:b": "d"} {
			b.addUser(name)
			call(b, &access.SetUser, &access.SetUserRequest{User: name, Password: &password})
			_, err := b.tryDial(&amqp091.PlainAuth{Username: name, Password: password})
			require.NoError(t, err)
		}
		require.ElementsMatch(t, []string{"a", "a:b"}, b.clients())

		b.rawSocket().logIn("a:b", "c").expectClose(frame.AccessRefused, "wrong user name or password")
		b.rawSocket().logIn("a", "b:d").expectClose(frame.AccessRefused, "wrong user name or password")
	})
}

func TestConnectionEndsWithItsLogin(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		lasting := b.addUser("ann")
		brief := call(b, &access.CreateToken, &access.CreateTokenRequest{User: "ann", TTL: operation.Duration(time.Minute)}).Text
		connect := func() *rawClient { return b.rawSocket().logIn("ann", brief).open(frame.ConnectionTuneOk{}) }
		expiring, renewed, switched := connect(), connect(), connect()

		switched.send(0, &frame.ConnectionUpdateSecret{NewSecret: b.token})
		switched.expectClose(frame.NotAllowed, "another user")
		renewed.send(0, &frame.ConnectionUpdateSecret{NewSecret: lasting})
		expect[*frame.ConnectionUpdateSecretOk](renewed)

		expiring.expectClose(frame.ConnectionForced, "expired")
		time.Sleep(time.Second)
		renewed.ping()
		call(b, &access.DeleteUser, &access.UserRequest{User: "ann"})
		renewed.expectClose(frame.ConnectionForced, "deleted")
	})
}

func TestOperatorRedirectsAndBansClients(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		token := b.addUser("ann")
		ann, root := b.rawSocket().logIn("ann", token).open(frame.ConnectionTuneOk{}), b.raw()

		require.Equal(t, 1, call(b, &peer.RedirectClients, &peer.RedirectRequest{Name: "ann"}).Clients)
		ann.expectClose(frame.ConnectionForced, "connect again")
		call(b, &peer.RefuseClients, &peer.RefuseRequest{Name: "ann", For: operation.Duration(time.Minute)})
		b.rawSocket().logIn("ann", token).expectClose(frame.AccessRefused, "banned")
		root.ping()
	})
}

func TestTLSAndClientCertificates(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ca := tlstest.New(t, time.Now())
		cert, key := ca.Sign("localhost", x509.ExtKeyUsageServerAuth)
		b := startBroker(t, func(cfg *configs.Config) {
			cfg.TLS.AMQP, cfg.TLS.CertFile, cfg.TLS.KeyFile = tlsdoor.Required, tlstest.File(t, cert), tlstest.File(t, key)
			cfg.TLS.ClientName, cfg.TLS.ClientCAFile = tlsdoor.CommonName, tlstest.File(t, ca.PEM())
		})
		b.addUser("ann")

		plain := b.rawSocket()
		plain.write([]byte(frame.ProtocolHeader))
		plain.expectClose(frame.AccessRefused, "amqps://")

		external := func(user string) error {
			own, _ := ca.User(user)
			b.tls = &tls.Config{RootCAs: ca.Pool(), ServerName: "localhost", Certificates: []tls.Certificate{own}}
			_, err := b.tryDial(&amqp091.ExternalAuth{})
			return err
		}
		require.NoError(t, external("ann"))
		requireException(t, external("nobody"), 403, "")
		require.Contains(t, b.clients(), "ann")

		b.tls = &tls.Config{RootCAs: ca.Pool(), ServerName: "localhost"}
		r := b.raw()
		b.Stop()
		r.expectClose(frame.ConnectionForced, "shutdown")
	})
}

func TestUserIDMayBeAVerifiedLoginName(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		token := b.addUser("ann", "allow write topic/amq.direct")
		call(b, &access.SetAccount, &access.SetAccountRequest{Service: "shop", Roles: &[]string{"ann"}})
		key := call(b, &access.CreateKey, &access.CreateKeyRequest{Service: "shop"})

		m := amqp091.Publishing{UserId: key.ID}
		require.NoError(t, tryPublish(t, b.dialAs(key.ID, key.Secret), "amq.direct", "", m))
		requireException(t, tryPublish(t, b.dialAs(key.ID, token), "amq.direct", "", m), 406, "authenticated user was 'ann'")
	})
}
