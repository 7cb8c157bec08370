package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations on sessions.
var (
	ListSessions = operation.Call[SessionsRequest, SessionList]{
		Name: "auth.session_list", Method: 0x0630, Route: "GET " + route + "/sessions", Summary: "List sessions", InMaintenance: true,
		Text:        "Lists active login sessions. A caller without permission to read all users' sessions sees only their own.",
		Needs:       operation.Public[SessionsRequest],
		Credentials: operation.CredentialsRequired,
	}
	EndSession = operation.Call[SessionRequest, operation.Empty]{
		Name: "auth.session_end", Method: 0x0631, Effect: operation.Write, Route: "DELETE " + route + "/sessions/{id}", Summary: "End a session",
		InMaintenance: true,
		Text:          "The session becomes invalid on all listeners. Any user may end their own sessions.", Needs: operation.Public[SessionRequest],
		Credentials: operation.CredentialsRequired,
	}
	EndSessions = operation.Call[UserRequest, operation.Empty]{
		Name: "auth.user_sessions_end", Method: 0x0632, Effect: operation.Write, InMaintenance: true,
		Route: "DELETE " + route + "/users/{user}/sessions", Summary: "End all sessions of a user",
		Text:  "Also invalidates the user's access tokens. API tokens and keys stay valid.",
		Needs: func(r *UserRequest) []auth.Demand { return permission(auth.Admin, "users", r.User) },
	}
)

const failurePage = "An error is an HTML page, unless the Accept header asks for JSON."

// The operations for logging in at an OpenID Connect provider.
var (
	BeginOIDC = operation.Call[OIDCRequest, OIDCBegin]{
		Name: "auth.oidc", Method: 0x0633, Effect: operation.Repeat, Route: "GET " + route + "/oidc", Summary: "Start an OpenID Connect login",
		InMaintenance: true,
		Text:          "Redirects the browser to the provider configured in auth.oidc. " + failurePage, Needs: operation.Public[OIDCRequest],
	}
	FinishOIDC = operation.Call[OIDCAnswer, Session]{
		Name: "auth.oidc_callback", Method: 0x0634, Effect: operation.Repeat, InMaintenance: true,
		Route: "GET " + route + "/oidc/callback", Summary: "Complete an OpenID Connect login",
		Text: "The redirect URI to register with the provider. The browser receives its session and returns to the page it came from. " +
			failurePage,
		Needs: operation.Public[OIDCAnswer],
	}
	BeginDevice = operation.Call[operation.Empty, Device]{
		Name: "auth.device", Method: 0x0635, Effect: operation.Repeat, Status: 200, InMaintenance: true,
		Route: "POST " + route + "/device", Summary: "Start a device login",
		Text:  "Logs in at the OpenID Connect provider without a local browser. Returns a URL to open on any device and the code to enter there.",
		Needs: operation.Public[operation.Empty],
	}
	FinishDevice = operation.Call[DeviceRequest, DeviceSession]{
		Name: "auth.device_session", Method: 0x0636, Effect: operation.Repeat, Status: 200, InMaintenance: true,
		Route: "POST " + route + "/device/session", Summary: "Wait for a device login to complete",
		Text: "Waits for up to 20 s, or for one interval if that is longer. Returns pending if the code has not been entered; " +
			"repeat the request then, with the interval of the response.",
		Needs: operation.Public[DeviceRequest],
	}
)

// SessionsRequest selects the sessions to list.
type SessionsRequest struct {
	operation.Page
	User string `json:"user,omitempty" maxBytes:"1024" doc:"Return only this user's sessions."`
}

// SessionList is one page of sessions.
type SessionList struct {
	Sessions []SessionEntry `json:"sessions" doc:"Sessions, sorted by expiry, earliest first."`
	operation.Next
}

// SessionEntry describes an active login session.
type SessionEntry struct {
	ID      string    `json:"id" doc:"Session ID."`
	User    string    `json:"user" doc:"User who logged in."`
	How     string    `json:"how" doc:"Login method: password, oidc or device."`
	Address string    `json:"address,omitempty" doc:"Client address of the login."`
	Created time.Time `json:"created" doc:"Time of the login."`
	Until   time.Time `json:"until" doc:"When the session expires."`
	Own     bool      `json:"own,omitempty" doc:"Whether this is the session of the current request."`
}

// SessionRequest names a session.
type SessionRequest struct {
	ID string `json:"id" maxBytes:"256" doc:"Session ID."`
}

// OIDCRequest starts an OpenID Connect login.
type OIDCRequest struct {
	Return string `json:"return,omitempty" maxBytes:"8192" doc:"Path on this server to which the browser is redirected after login. Default: /portal/."`
	// At is this server's base URL as the browser sees it, such as https://nekoq.example.
	At string `json:"-"`
}

// OIDCBegin holds the provider URL at which the login continues.
type OIDCBegin struct {
	URL  string `json:"url" doc:"The provider's authorisation URL."`
	Flow string `json:"flow" doc:"Login state to send with the callback; a browser keeps it in a cookie."`
}

// OIDCAnswer holds the callback parameters with which the provider redirects the browser back.
type OIDCAnswer struct {
	Code        string `json:"code,omitempty" maxBytes:"8192" doc:"Authorisation code that is exchanged for a session."`
	State       string `json:"state,omitempty" maxBytes:"8192" doc:"The state value with which the login started."`
	Error       string `json:"error,omitempty" maxBytes:"1024" doc:"The provider's error code, if it issued no authorisation code."`
	Description string `json:"error_description,omitempty" maxBytes:"8192" doc:"The provider's description of the error."`
	Flow        string `json:"flow,omitempty" maxBytes:"16384" doc:"Login state from the cookie that was set when the login started."`
}

// Device is a pending login that the user completes on another device (RFC 8628).
type Device struct {
	Code     string    `json:"device_code" doc:"Code to send when waiting for the login to complete."`
	UserCode string    `json:"user_code" doc:"Code that the user enters."`
	URL      string    `json:"verification_uri" doc:"URL at which the user enters the code."`
	Complete string    `json:"verification_uri_complete,omitempty" doc:"Verification URL with the user code included."`
	Until    time.Time `json:"until" doc:"When the code expires."`
	Interval int64     `json:"interval" doc:"Interval at which the provider is polled, in seconds."`
}

// DeviceRequest waits for a device login to complete.
type DeviceRequest struct {
	Code     string `json:"device_code" maxBytes:"8192" doc:"The device_code returned when the login started."`
	Interval int64  `json:"interval,omitempty" doc:"The interval that was last returned, in seconds. Default: 5. More than 60 is taken as 60."`
}

// DeviceSession is the response to a DeviceRequest. Session is set unless Pending is true.
type DeviceSession struct {
	Pending  bool  `json:"pending,omitempty" doc:"Whether the code has yet to be entered."`
	Interval int64 `json:"interval,omitempty" doc:"Interval to send with the next request, in seconds. It grows if the provider asks for that."`
	Session
}

// DeviceWait is how long a DeviceRequest waits at most before it returns Pending, unless its interval is longer.
const DeviceWait = 20 * time.Second

// MaxPollInterval limits the interval of a device login, and so how long a DeviceRequest can block.
const MaxPollInterval = time.Minute

// PollInterval converts the interval of a device login. The default is that of RFC 8628, section 3.2.
func PollInterval(seconds int64) time.Duration {
	if seconds <= 0 {
		return 5 * time.Second
	}
	return time.Duration(min(seconds, int64(MaxPollInterval/time.Second))) * time.Second
}

// Waits returns how long the request may block, so that listeners allow for it in their timeout.
func (r *DeviceRequest) Waits() time.Duration { return max(DeviceWait, PollInterval(r.Interval)) }
