package access

import (
	"context"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// Insist rejects all clients, even local ones, while authentication is disabled. It is for secure
// clusters, where authentication is enabled from the first start and appears disabled only until this
// node has caught up.
func (s *Service) Insist() { s.authorizer.rejectWhileDisabled.Store(true) }

// Begin permanently enables authentication in a new cluster. It creates the user root and an API token
// for the cluster's creator, given as its ID and the hash of its secret. A cluster restored from a backup
// keeps its users, and root gets the token. Begin may be retried.
func (s *Service) Begin(ctx context.Context, tokenID string, tokenHash []byte) error {
	return s.begin(ctx, tokenID, tokenHash, false /* keepSessions */)
}

// BeginAsSuccessor is Begin for a restored cluster that replaces the original, whose logins and refresh tokens stay valid.
func (s *Service) BeginAsSuccessor(ctx context.Context, tokenID string, tokenHash []byte) error {
	return s.begin(ctx, tokenID, tokenHash, true /* keepSessions */)
}

func (s *Service) begin(ctx context.Context, tokenID string, tokenHash []byte, keepSessions bool) error {
	ctx = replica.AsNode(ctx, "auth")
	user := accesstable.UserSettings{Name: accesstable.Root, Changes: accesstable.SetRoles, Roles: []string{accesstable.Root}}
	token := accesstable.Token{ID: tokenID, Hash: tokenHash, User: accesstable.Root, Name: "first start of the cluster"}
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return err
	}

	if _, err := replica.Submit(ctx, s.store.replica(), accesstable.KindUserSet, record.Encode(&user)); err != nil {
		return err
	}
	if _, err := replica.Submit(ctx, s.store.replica(), accesstable.KindTokenAdd, record.Encode(&token)); err != nil {
		return err
	}

	if d.Enabled && keepSessions {
		return s.sessionKey.changeMeta(ctx, func(meta *accesstable.AuthMeta) { meta.Stays = true })
	}
	if d.Enabled { // use a new session key, so that sessions are not shared with the backup's cluster
		return s.sessionKey.changeMeta(ctx, func(meta *accesstable.AuthMeta) { meta.Secret, meta.Stays = newSecret(), true })
	}
	encrypted, err := s.sessionKey.encrypt(newSecret())
	if err != nil {
		return err
	}
	if err := s.store.submitWithOutcome(ctx, accesstable.KindEnable, &accesstable.Enable{Secret: encrypted, Stays: true}); err != nil {
		return err
	}
	s.onEnabled()
	return nil
}

// errAuthNotLoaded is the error for clients of a node that has not replicated the authentication state yet.
func errAuthNotLoaded() error {
	return errs.New(errs.Unavailable,
		"this node has not loaded the cluster's users and roles yet because it is starting or catching up; try again shortly")
}

// UseSecurity sets the function that reports whether this is a secure cluster. Call it before Run.
func (s *Service) UseSecurity(isSecure func() bool) { s.isSecure = isSecure }

// makeAuthPermanentIfSecure upgrades a cluster that was secured after its first start: authentication can
// no longer be disabled.
func (s *Service) makeAuthPermanentIfSecure(ctx context.Context, d *accesstable.Directory) {
	if d.Stays || !s.isSecure() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := s.sessionKey.changeMeta(ctx, func(meta *accesstable.AuthMeta) { meta.Stays = true }); err != nil {
		s.log.Debug("cannot make authentication permanent yet", "error", err)
	}
}
