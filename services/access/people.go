package access

import (
	"context"
	"errors"
	"time"

	"nekoq/services/access/api"
)

// People is an external identity provider for single sign-on.
type People interface {
	// Name returns the provider's display name for the portal.
	Name() string
	// Begin starts a browser login. It returns the URL to redirect to, and the state that Finish needs
	// when the browser returns to callback.
	Begin(ctx context.Context, callback string) (authURL string, flow []byte, err error)
	// Finish exchanges the callback's code and state for the user's identity.
	Finish(ctx context.Context, flow []byte, code, state string) (Person, error)
	// BeginDevice starts a login for a client without a browser.
	BeginDevice(ctx context.Context) (*api.Device, error)
	// FinishDevice polls at the given interval until the user has entered the code, or ctx ends.
	FinishDevice(ctx context.Context, code string, interval time.Duration) (Person, error)
}

// IdentityProvider has the methods that were added after People was released. oidc.Provider implements it.
type IdentityProvider interface {
	People

	// PollDevice asks once for the result of a device login. Until the user has entered the code, it returns
	// ErrPending or ErrSlowDown.
	PollDevice(ctx context.Context, code string) (Person, error)

	// Roles returns the roles that auth.oidc.roles names.
	Roles() []string
	// MapsTo reports whether auth.oidc.users lets someone log in as a local user.
	MapsTo(user string) bool
}

// The results of IdentityProvider.PollDevice for a login that is not complete.
var (
	ErrPending  = errors.New("the code has not been entered")
	ErrSlowDown = errors.New("the code has not been entered, and the provider is polled too often")
)

// Person is a user that the identity provider has authenticated.
type Person struct {
	// User is the local user name: the one mapped in auth.oidc.users, or else oidc/NAME.
	User  string
	Roles []string // mapped from the provider's claims
}

// plainPeople makes an IdentityProvider of People that are none.
type plainPeople struct{ People }

func (plainPeople) Roles() []string    { return nil }
func (plainPeople) MapsTo(string) bool { return false }

func (p plainPeople) PollDevice(ctx context.Context, code string) (Person, error) {
	polling, cancel := context.WithTimeout(ctx, api.DeviceWait)
	defer cancel()

	person, err := p.FinishDevice(polling, code, api.PollInterval(0))
	if err != nil && polling.Err() != nil && ctx.Err() == nil {
		return person, ErrPending
	}
	return person, err
}
