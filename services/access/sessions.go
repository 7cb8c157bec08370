package access

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// sessionWriteTimeout is how long a login waits for its session row to be stored.
const sessionWriteTimeout = 2 * time.Second

// sessionIssuer issues sessions, and records them in the replicated session list.
type sessionIssuer struct {
	store      *store
	sessionKey *sessionKey
	clock      clock.Clock
	log        *slog.Logger
	ttl        time.Duration // auth.session_ttl
	unlisted   chan login    // waiting for retryUnlisted
}

// issue creates a session for an authenticated user and adds it to the session list. If that write
// fails, as it does without a leader, the session is still valid, and is listed later.
func (si *sessionIssuer) issue(ctx context.Context, d *accesstable.Directory, u *accesstable.Rights, method string) *api.Session {
	expires := si.clock.Now().Add(si.ttl).Truncate(time.Second)
	id := accesstable.SessionID(expires.UnixNano(), credentials.NewSessionID())
	session := credentials.Session{User: u.Name, Revision: d.Revision, Until: expires, By: credentials.BySession + "/" + id}

	p := auth.FromContext(ctx)
	p.Name = u.Name
	p.Shown = auth.Shown{Revision: d.Revision, Until: expires.UnixNano(), By: session.By}
	if err := si.addToList(ctx, login{p, method}); err != nil {
		si.log.Info("cannot add a login to the session list yet", "user", u.Name, "error", err)
		select {
		case si.unlisted <- login{p, method}:
		default: // logging out still ends it
		}
	}
	return &api.Session{Token: session.Seal(si.sessionKey.get(d), credentials.ForDoors), Until: expires, User: u.Name, Roles: u.AllRoles()}
}

// login is a caller with a session, and how it got that.
type login struct {
	auth.Principal
	method string
}

// maxUnlisted limits the logins that wait for a leader.
const maxUnlisted = 1000

func (si *sessionIssuer) addToList(ctx context.Context, l login) error {
	l.Guard = nil
	ctx, cancel := context.WithTimeout(auth.NewContext(ctx, l.Principal), sessionWriteTimeout)
	defer cancel()
	row := accesstable.Session{ID: sessionIDOf(&l.Principal), User: l.Name, How: l.method, Addr: l.Addr, Until: l.Shown.Until}
	_, err := replica.Submit(ctx, si.store.replica(), accesstable.KindSessionAdd, record.Encode(&row))
	return err
}

// retryUnlisted adds the sessions that issue could not, while they are valid, until ctx ends.
func (si *sessionIssuer) retryUnlisted(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case l := <-si.unlisted:
			for si.isValid(l) {
				if err := si.addToList(ctx, l); err == nil {
					break
				}
				if !sleep.On(ctx, si.clock, time.Second) {
					break
				}
			}
		}
	}
}

func (si *sessionIssuer) isValid(l login) bool {
	_, valid := si.store.directory().Again(l.Name, l.Shown, si.clock.Now())
	return valid
}

// revoke ends the session of p, if it has one. That needs no permission.
func (si *sessionIssuer) revoke(ctx context.Context, p auth.Principal) error {
	id := sessionIDOf(&p)
	if id == "" {
		return nil
	}
	err := si.endListed(withoutGuard(ctx), id)
	if !errs.Has(err, errs.NotFound) || !si.isValid(login{Principal: p}) {
		return err
	}

	// The session is valid, but not listed yet. Try to end it even if listing it fails: a write that timed
	// out may have been applied, and retryUnlisted may have added the row.
	listErr := si.addToList(ctx, login{Principal: p})
	endErr := si.endListed(withoutGuard(ctx), id)
	return cmp.Or(listErr, endErr)
}

// endListed ends a session. It fails with not_found unless the session is in the list.
func (si *sessionIssuer) endListed(ctx context.Context, id string) error {
	_, err := replica.Submit(ctx, si.store.replica(), accesstable.KindSessionEnd, record.Encode(&accesstable.Name{Name: id}))
	return err
}

// sessionIDOf returns the ID of the caller's session, or "" if it has none.
func sessionIDOf(p *auth.Principal) string {
	id, _ := strings.CutPrefix(p.Shown.By, credentials.BySession+"/")
	if id == p.Shown.By {
		return ""
	}
	return id
}

func (s *Service) listSessions(ctx context.Context, req *api.SessionsRequest) (*api.SessionList, error) {
	p := auth.FromContext(ctx)
	user := req.User
	if !s.allowedOnAllUsers(ctx, auth.Read) {
		if _, err := s.authorizer.permissionsOf(s.store.directory(), &p); err != nil {
			return nil, err
		}
		if user != "" && user != p.Name {
			return nil, errs.New(errs.Forbidden, "user: you may list only your own sessions")
		}
		user = p.Name
	}

	view, _, err := s.store.replica().View(ctx, replica.Linearizable)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	out := &api.SessionList{Sessions: []api.SessionEntry{}}
	now := s.clock.Now().UnixNano()
	after := string(req.Cursor())
	err = accesstable.EachSession(view, func(row *accesstable.Session) bool {
		if row.Until <= now || (user != "" && row.User != user) || row.ID <= after {
			return true
		}
		if operation.IsPageFull(&req.Page, out.Sessions) {
			out.GoOnAt([]byte(out.Sessions[len(out.Sessions)-1].ID))
			return false
		}
		out.Sessions = append(out.Sessions, api.SessionEntry{
			ID: row.ID, User: row.User, How: row.How, Address: row.Addr, Created: time.Unix(0, row.Created).UTC(),
			Until: time.Unix(0, row.Until).UTC(), Own: row.ID == sessionIDOf(&p),
		})
		return true
	})
	return out, err
}

func (s *Service) endSession(ctx context.Context, req *api.SessionRequest) (*operation.Empty, error) {
	if !s.allowedOnAllUsers(ctx, auth.Admin) {
		p := auth.FromContext(ctx)
		if err := s.authorizeSelfService(&p); err != nil {
			return nil, err
		}

		ownSessions, err := s.listSessions(ctx, &api.SessionsRequest{User: p.Name})
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(ownSessions.Sessions, func(own api.SessionEntry) bool { return own.ID == req.ID }) {
			return nil, errs.New(errs.NotFound, "id: you have no session %q", req.ID).With(errs.Detail{Field: "id", Value: req.ID})
		}
	}
	return &operation.Empty{}, s.sessions.endListed(ctx, req.ID)
}

func (s *Service) endSessions(ctx context.Context, req *api.UserRequest) (*operation.Empty, error) {
	_, err := replica.Submit(ctx, s.store.replica(), accesstable.KindUserSessionsEnd, record.Encode(&accesstable.Name{Name: req.User}))
	return &operation.Empty{}, err
}

// logOut revokes the caller's session. It never fails, so that a browser's cookie is always cleared.
func (s *Service) logOut(ctx context.Context, _ *operation.Empty) (*operation.Empty, error) {
	p := auth.FromContext(ctx)
	if err := s.sessions.revoke(ctx, p); err != nil && !errs.Has(err, errs.NotFound) {
		s.log.Info("cannot end a session", "user", p.Name, "error", err)
	}
	return &operation.Empty{}, nil
}
