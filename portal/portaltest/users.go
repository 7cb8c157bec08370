package portaltest

import (
	"encoding/json"
	"fmt"

	"github.com/stretchr/testify/require"
)

// Password is that of root and of every user that AddUser creates.
const Password = "correct-horse-battery"

// EnableAuth enables authentication. Do and Try then act as root.
func (s *Server) EnableAuth() {
	s.t.Helper()
	s.Do("POST", "/v1/auth/enable", fmt.Sprintf(`{"password":%q}`, Password))

	var session struct{ Token string }
	response := s.Do("POST", "/v1/auth/login", fmt.Sprintf(`{"user":"root","password":%q}`, Password))
	require.NoError(s.t, json.Unmarshal([]byte(response), &session))
	s.token = session.Token
}

// AddUser creates a user with a role of the same name, which has the rules, such as "allow read,write key/shop/*".
func (s *Server) AddUser(name string, rules ...string) {
	s.t.Helper()
	role, err := json.Marshal(map[string]any{"rules": rules})
	require.NoError(s.t, err)

	s.Do("PUT", "/v1/auth/roles/"+name, string(role))
	s.Do("PUT", "/v1/auth/users/"+name, fmt.Sprintf(`{"roles":[%q],"password":%q}`, name, Password))
}

// OpenAs is Open for a server with authentication. It logs the user in before it opens the path.
func (s *Server) OpenAs(user, path string, look ...Look) *Page {
	s.t.Helper()
	p := s.newSession(look...)
	p.navigate("/manual/")
	body := fmt.Sprintf(`{"user":%q,"password":%q}`, user, Password)
	login := `fetch('/v1/auth/login', {method: 'POST', headers: {'Content-Type': 'application/json'}, body: %s}).then((r) => r.ok)`
	require.True(s.t, Eval[bool](p, fmt.Sprintf(login, quote(body))), "the login of %s", user)

	p.Go(path)
	return p
}

// LogIn fills in the login dialog, and waits until it has closed.
func (p *Page) LogIn(user string) {
	p.t.Helper()
	p.Fill("User", user)
	p.Fill("Password", Password)
	p.ClickOn("dialog button.main")
	p.WaitFor(`!document.querySelector('dialog [name=token]') && document.querySelector('.self')?.innerText.startsWith(` + quote(user) + `)`)
}
