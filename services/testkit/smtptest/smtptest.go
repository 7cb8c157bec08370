// Package smtptest is an SMTP server on loopback for tests, also in virtual time. It is safe for concurrent use.
package smtptest

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/textproto"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/services/testkit/loopback"
)

// Options selects what a server offers.
type Options struct {
	TLS        *tls.Config // offered by STARTTLS, unless Implicit is set
	Implicit   bool
	Extensions []string                    // such as "AUTH PLAIN"
	Reject     func(command string) string // returns a negative reply, or "" to accept
}

// Message is a received email, with its subject and text decoded.
type Message struct {
	To                 []string
	Header             mail.Header
	Raw, Subject, Text string
	Login              string // USER:PASSWORD
	Encrypted          bool
}

// Server keeps the messages that it receives.
type Server struct {
	Address string

	t        testing.TB
	options  Options
	mu       sync.Mutex
	messages []Message
}

// Start runs a server until the test ends.
func Start(t testing.TB, o Options) *Server {
	listener := loopback.Listen(t)
	s := &Server{Address: listener.Addr().String(), t: t, options: o}

	var serving sync.WaitGroup
	serving.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			serving.Go(func() { s.serve(conn) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		serving.Wait()
	})
	return s
}

// Take returns and forgets the messages so far.
func (s *Server) Take() (messages []Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	messages, s.messages = s.messages, nil
	return messages
}

// session ignores write errors, because the next read fails too.
type session struct{ *textproto.Conn }

func (c session) reply(line string) { _ = c.PrintfLine("%s", line) }

func (c session) challenge() string {
	c.reply("334 ")
	line, _ := c.ReadLine()
	return decodeBase64(line)
}

func decodeBase64(text string) string {
	decoded, _ := base64.StdEncoding.DecodeString(text)
	return string(decoded)
}

func (s *Server) serve(conn net.Conn) {
	defer conn.Close()
	c, m := session{textproto.NewConn(conn)}, Message{}
	encrypt := func() { c.Conn, m.Encrypted = textproto.NewConn(tls.Server(conn, s.options.TLS)), true }
	if s.options.Implicit {
		encrypt()
	}

	c.reply("220 ready")
	for line, err := c.ReadLine(); err == nil; line, err = c.ReadLine() {
		if s.options.Reject != nil {
			if reply := s.options.Reject(line); reply != "" {
				c.reply(reply)
				continue
			}
		}

		switch verb, argument, _ := strings.Cut(line, " "); verb {
		case "EHLO":
			lines := slices.Concat([]string{"test"}, s.options.Extensions)
			if s.options.TLS != nil && !m.Encrypted {
				lines = []string{"test", "STARTTLS"}
			}
			c.reply("250-" + strings.Join(lines, "\r\n250-") + "\r\n250 HELP")
		case "STARTTLS":
			c.reply("220 go ahead")
			encrypt()
		case "AUTH":
			if response, isPlain := strings.CutPrefix(argument, "PLAIN "); isPlain {
				m.Login = strings.ReplaceAll(decodeBase64(response)[1:], "\x00", ":")
			} else {
				m.Login = c.challenge() + ":" + c.challenge()
			}
			c.reply("235 ok")
		case "RCPT":
			m.To = append(m.To, strings.Trim(strings.TrimPrefix(argument, "TO:"), "<>"))
			c.reply("250 ok")
		case "DATA":
			c.reply("354 go ahead")
			if raw, err := c.ReadDotBytes(); err == nil {
				s.store(m, raw)
			}
			c.reply("250 ok")
		case "QUIT":
			c.reply("221 bye")
		default:
			c.reply("250 ok")
		}
	}
}

func (s *Server) store(m Message, raw []byte) {
	parsed, err := mail.ReadMessage(bytes.NewReader(raw))
	if !assert.NoError(s.t, err) {
		return
	}
	text, err := io.ReadAll(quotedprintable.NewReader(parsed.Body))
	assert.NoError(s.t, err)
	m.Subject, err = new(mime.WordDecoder).DecodeHeader(parsed.Header.Get("Subject"))
	assert.NoError(s.t, err)
	m.Header, m.Raw, m.Text = parsed.Header, string(raw), string(text)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.messages = append(s.messages, m)
}
