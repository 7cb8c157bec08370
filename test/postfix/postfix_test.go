package postfix

import (
	"fmt"
	"net"
	"net/mail"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

const (
	domain   = "example.test"
	user     = "nekoq"
	password = "open sesame"
)

// mainCF is a strict submission server that delivers only to its own mailboxes. With max_use, each connection
// reads the file of deferred recipients again.
const mainCF = `compatibility_level = 3.6
myhostname = mail.example.test
inet_interfaces = 127.0.0.1
inet_protocols = ipv4
queue_directory = DIR/queue
data_directory = DIR/data
maillog_file = DIR/postfix.log
maillog_file_prefixes = DIR
max_use = 1
in_flow_delay = 0

smtpd_tls_security_level = encrypt
smtpd_tls_chain_files = DIR/key.pem, DIR/cert.pem
smtpd_sasl_auth_enable = yes
smtpd_sasl_local_domain = example.test
cyrus_sasl_config_path = DIR/etc/sasl

smtpd_peername_lookup = no
smtpd_helo_required = yes
smtpd_helo_restrictions = reject_invalid_helo_hostname, reject_non_fqdn_helo_hostname
strict_rfc821_envelopes = yes
strict_smtputf8 = yes
smtpd_relay_restrictions = permit_sasl_authenticated, reject
smtpd_recipient_restrictions = check_recipient_access texthash:DIR/deferred

mydestination =
alias_maps =
default_transport = error
relay_transport = error
virtual_mailbox_domains = example.test
virtual_mailbox_base = DIR/mail
virtual_mailbox_maps = texthash:DIR/mailboxes
virtual_uid_maps = static:65534
virtual_gid_maps = static:65534
`

// masterCF has no SMTP client, so no email can leave the machine.
const masterCF = `ADDRESS inet n - n - - smtpd
cleanup unix n - n - 0 cleanup
qmgr unix n - n 300 1 qmgr
tlsmgr unix - - n 1000? 1 tlsmgr
rewrite unix - - n - - trivial-rewrite
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
trace unix - - n - 0 bounce
proxymap unix - - n - - proxymap
error unix - - n - - error
retry unix - - n - - error
virtual unix - n n - - virtual
anvil unix - - n - 1 anvil
postlog unix-dgram n - n - 1 postlogd
`

const saslConf = `pwcheck_method: auxprop
sasldb_path: DIR/sasldb
mech_list: PLAIN LOGIN
`

// postfix is a running server with its own directory.
type postfix struct {
	t            *testing.T
	dir, address string
}

func startPostfix(t *testing.T, mailboxes ...string) *postfix {
	// Not t.TempDir: the path of a Unix socket must be short, and Postfix's users must reach it.
	dir, err := os.MkdirTemp("", "postfix")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })

	p := &postfix{t: t, dir: dir, address: ports.Addr(t)}
	p.configure(mailboxes)
	p.run("/usr/sbin/postfix", "-c", p.path("etc"), "check") // creates the queue

	daemons := p.run("/usr/sbin/postconf", "-c", p.path("etc"), "-h", "daemon_directory")
	master, err := process.Start(dir, "master", nil, filepath.Join(daemons, "master"), "-c", p.path("etc"))
	require.NoError(t, err)
	t.Cleanup(func() {
		master.Stop()
		if t.Failed() {
			log, _ := os.ReadFile(p.path("postfix.log"))
			t.Logf("%s%s", master.Logs(), log)
		}
	})

	wait.NoError(t, "Postfix listens", func() error {
		conn, err := net.Dial("tcp", p.address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return p
}

func (p *postfix) configure(mailboxes []string) {
	require.NoError(p.t, os.Chmod(p.dir, 0o755))
	for _, name := range []string{"etc", "etc/sasl", "queue", "mail"} {
		require.NoError(p.t, os.Mkdir(p.path(name), 0o755))
	}
	p.run("chown", "65534", p.path("mail"))

	p.write("etc/main.cf", mainCF)
	p.write("etc/master.cf", masterCF)
	p.write("etc/sasl/smtpd.conf", saslConf)
	p.write("deferred", "")

	var table strings.Builder
	for _, name := range mailboxes {
		fmt.Fprintf(&table, "%s@%s %s/\n", name, domain, name)
	}
	p.write("mailboxes", table.String())

	p.run("sh", "-c", `echo "$0" | /usr/sbin/saslpasswd2 -p -c -f "$1" -u "$2" "$3" && chown postfix "$1"`, password, p.path("sasldb"), domain, user)
	p.run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", "-subj", "/CN=postfix", "-addext", "subjectAltName=IP:127.0.0.1",
		"-keyout", p.path("key.pem"), "-out", p.path("cert.pem"))
}

func (p *postfix) path(name string) string { return filepath.Join(p.dir, name) }

func (p *postfix) write(name, text string) {
	text = strings.NewReplacer("DIR", p.dir, "ADDRESS", p.address).Replace(text)
	require.NoError(p.t, os.WriteFile(p.path(name), []byte(text), 0o644))
}

func (p *postfix) run(program string, args ...string) string {
	out, err := exec.CommandContext(p.t.Context(), program, args...).CombinedOutput()
	require.NoError(p.t, err, "%s: %s", program, out)
	return strings.TrimSpace(string(out))
}

// await waits until a mailbox has exactly one email for each first word of a subject, and returns their headers.
func (p *postfix) await(mailbox string, subjects ...string) (headers []mail.Header) {
	p.t.Helper()
	var files []string
	wait.For(p.t, fmt.Sprintf("%s has %d emails", mailbox, len(subjects)), func() bool {
		files, _ = filepath.Glob(p.path("mail/" + mailbox + "/new/*"))
		return len(files) >= len(subjects)
	})

	var got []string
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(p.t, err)
		m, err := mail.ReadMessage(strings.NewReader(string(text)))
		require.NoError(p.t, err)

		subject, _, _ := strings.Cut(m.Header.Get("Subject"), " ")
		got, headers = append(got, subject), append(headers, m.Header)
	}
	require.ElementsMatch(p.t, subjects, got)
	return headers
}
