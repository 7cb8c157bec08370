package table

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"strings"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The tables of apps. APP is AREA/NAME.
const (
	Apps         state.TableID = 0x190 // APP → App
	AppReleases  state.TableID = 0x191 // APP, 0, number → Release
	AppPins      state.TableID = 0x192 // APP, 0, host → Pin
	AppInstances state.TableID = 0x193 // host, 0, APP → Instance
	AppReports   state.TableID = 0x194 // host → sequence of its last report
	AppRestores  state.TableID = 0x195 // lastRestoreKey → skippedReleases

	// TopicApps has an AppEvent for each change of an app or of its instances. The key is APP.
	TopicApps = watch.Topic(Apps)
)

// AppEvent is the data of an event of TopicApps.
type AppEvent struct {
	Deleted bool
	Report  bool // only an instance has changed
}

// App is a row of Apps.
//
// A host that Current selects runs it in the step Step, unless the app is stopped or the host has a Pin.
// A rollout pins one host after the other; when it completes, its release and step replace those of the app.
type App struct {
	Key         string // AREA/NAME
	Incarnation uint64 // revision of its creation
	Revision    uint64 // of the last change, those of pins included

	Latest  uint64 // number of the newest release
	Current uint64 // number of the completed release; 0 for none
	Step    uint64
	Stopped bool
	Rollout *Rollout
	Held    bool // some pins are held

	// Config has, by GROUP/KEY, the hash of the last value that the app has reacted to. After a
	// rollback it differs from what runs, so that the same change does not start another release.
	Config map[string]string

	Failure  string // why the last rollout failed
	FailedAt time.Time

	// Since clusterversion.AgentProtocol.
	Fallback uint64 // the release of a user's rollback away from Current, until a rollout completes
	Hook     uint64 // the release whose Hook is running

	// Since clusterversion.AppliedDefinitions.
	Applied string // see LastApplied
}

// Fields is the stored form.
func (a *App) Fields(c *record.Codec) {
	c.String(&a.Key)
	c.Uint(&a.Incarnation)
	c.Uint(&a.Revision)
	c.Uint(&a.Latest)
	c.Uint(&a.Current)
	c.Uint(&a.Step)
	c.Bool(&a.Stopped)
	record.Optional(c, &a.Rollout, record.Struct)
	c.Bool(&a.Held)
	c.StringMap(&a.Config)
	c.String(&a.Failure)
	c.Time(&a.FailedAt)
	if c.More(a.Fallback != 0 || a.Hook != 0 || a.Applied != "") {
		c.Uint(&a.Fallback)
		c.Uint(&a.Hook)
	}
	if c.More(a.Applied != "") {
		c.String(&a.Applied)
	}
}

// LastApplied returns the SpecHash of the definition that a user has applied last. That need not be the latest
// release's: applying the release that runs starts none, and one for new configuration repeats the release that runs.
func (a *App) LastApplied(releases []Release) string {
	if a.Applied != "" || len(releases) == 0 {
		return a.Applied
	}
	return releases[len(releases)-1].SpecHash()
}

// LastGood returns the release to which a failure returns the app: the completed one, unless a user has rolled that back.
func (a *App) LastGood() uint64 { return cmp.Or(a.Fallback, a.Current) }

// Reverting reports whether the app is undoing a rollout that did not complete.
func (a *App) Reverting() bool {
	return a.Rollout != nil && a.Rollout.Kind == RolloutRollback && a.Rollout.Release == a.Current
}

// Area returns the area of the app.
func (a *App) Area() string { return a.Key[:strings.LastIndexByte(a.Key, '/')] }

// Name returns the name of the app.
func (a *App) Name() string { return a.Key[strings.LastIndexByte(a.Key, '/')+1:] }

// Target returns the number of the release that the app runs or is moving to, 0 for none.
func (a *App) Target() uint64 {
	if a.Rollout != nil {
		return a.Rollout.Release
	}
	return a.Current
}

// RolloutKind says why hosts are moving.
type RolloutKind uint8

// The kinds of rollouts.
const (
	RolloutRelease RolloutKind = iota + 1
	RolloutRollback
	RolloutRestart
)

// RolloutPhase is how far a rollout has come. Rollbacks and restarts have only PhaseBatches.
type RolloutPhase uint8

// The phases of a rollout.
const (
	PhaseStaging RolloutPhase = iota + 1
	PhaseCanary
	PhaseAwaitingPromotion
	PhaseBatches
)

// Rollout moves the hosts of an app to a release.
type Rollout struct {
	Kind    RolloutKind
	Phase   RolloutPhase
	Release uint64
	Step    uint64 // revision of its start
	Started time.Time
	Stuck   string // why a rollback is failing
}

// Fields is the stored form.
func (r *Rollout) Fields(c *record.Codec) {
	record.Uint(c, &r.Kind)
	record.Uint(c, &r.Phase)
	c.Uint(&r.Release)
	c.Uint(&r.Step)
	c.Time(&r.Started)
	c.String(&r.Stuck)
}

// Release is a row of AppReleases. Only its outcome and its owner, with Needs, change.
type Release struct {
	Number  uint64
	Actor   string
	Created time.Time
	Definition

	State   string // api.Release.State
	Error   string
	Pending []string
	Owner   owner.Owner
	// Revoked lists the permissions that hosts need for the release and that its owner has lost. It
	// takes the place of the owner's rules once that user is deleted or disabled.
	Revoked []auth.Demand

	// Since clusterversion.AgentProtocol.
	Previous uint64 // the release that it replaced
	Hook     *Hook
}

// Fields is the stored form.
func (r *Release) Fields(c *record.Codec) {
	c.Uint(&r.Number)
	c.String(&r.Actor)
	c.Time(&r.Created)
	r.Definition.Fields(c)
	c.String(&r.State)
	c.String(&r.Error)
	record.List(c, &r.Pending, (*record.Codec).String)

	extended := r.Previous != 0 || r.Hook != nil
	if c.More(!r.Owner.IsZero() || len(r.Revoked) > 0 || extended) {
		r.Owner.Fields(c)
	}
	if c.More(len(r.Revoked) > 0 || extended) {
		record.List(c, &r.Revoked, demandFields)
	}
	if c.More(extended) {
		c.Uint(&r.Previous)
		record.Optional(c, &r.Hook, record.Struct)
	}
}

// Definition is what a release is made of.
type Definition struct {
	Digest string // equal for equal definitions with equal configuration
	Reason string
	Spec   []byte // api.AppSpec as JSON

	// Parts of Spec that are needed without decoding it.
	Selector map[string]string
	Packages map[string]string
	Uses     []string
	Service  bool

	Config map[string]uint64 // revisions by GROUP/KEY
	Values []byte            // values by GROUP/KEY, as JSON
	Sealed bool              // Values hold a secret, and are encrypted with the cluster key
	Needs  []auth.Demand     // the permissions with which Values were read

	// EscapedFiles are the JSON, YAML and TOML files in whose double-quoted strings a value is escaped. Without
	// the list, an upgrade would escape a second time the values that their authors have escaped by hand.
	EscapedFiles []string
}

// Fields is the stored form.
func (d *Definition) Fields(c *record.Codec) {
	c.String(&d.Digest)
	c.String(&d.Reason)
	c.Bytes(&d.Spec)
	c.StringMap(&d.Selector)
	c.StringMap(&d.Packages)
	record.List(c, &d.Uses, (*record.Codec).String)
	c.Bool(&d.Service)
	record.Map(c, &d.Config, (*record.Codec).Uint)
	c.Bytes(&d.Values)
	c.Bool(&d.Sealed)
	record.List(c, &d.Needs, demandFields)
	record.Tagged(c, 180, clusterversion.EscapedReferences, &d.EscapedFiles, func(c *record.Codec, files *[]string) {
		record.List(c, files, (*record.Codec).String)
	})
}

// SpecHash is equal for equal definitions, whatever their configuration.
func (d *Definition) SpecHash() string {
	sum := sha256.Sum256(d.Spec)
	return hex.EncodeToString(sum[:])
}

func demandFields(c *record.Codec, need *auth.Demand) {
	record.String(c, &need.Action)
	c.String(&need.Resource.Service)
	c.String(&need.Resource.Kind)
	c.String(&need.Resource.Name)
}

// Instance is a row of AppInstances: what a host last reported about an app. See api.InstanceReport.
type Instance struct {
	App         string
	Incarnation uint64

	State               string
	Release             uint64
	PID, Port, Restarts int
	Started             time.Time
	Message             string

	Step       uint64
	StepDone   bool
	StepError  string
	Staged     uint64
	StageError string
}

// Fields is the stored form.
func (i *Instance) Fields(c *record.Codec) {
	c.String(&i.App)
	c.Uint(&i.Incarnation)
	c.String(&i.State)
	c.Uint(&i.Release)
	record.Int(c, &i.PID)
	record.Int(c, &i.Port)
	record.Int(c, &i.Restarts)
	c.Time(&i.Started)
	c.String(&i.Message)
	c.Uint(&i.Step)
	c.Bool(&i.StepDone)
	c.String(&i.StepError)
	c.Uint(&i.Staged)
	c.String(&i.StageError)
}

// ReleaseKey is the key of a row of AppReleases.
func ReleaseKey(app string, number uint64) []byte {
	return binary.BigEndian.AppendUint64(pairKey(app, ""), number)
}

// GetApp returns the app AREA/NAME, or not_found.
func GetApp(r state.Reader, key string) (*App, error) {
	app, err := statetable.Get[App](r, Apps, []byte(key))
	if app == nil {
		return nil, errs.New(errs.NotFound, "name: app %q not found", key).With(errs.Detail{Field: "name", Value: key})
	}
	return app, err
}

// ScanApps calls fn for the apps of an area ("" for all) from a key on, until it returns false or an error.
func ScanApps(r state.Reader, area, from string, fn func(*App) (bool, error)) (err error) {
	var end []byte
	if area != "" {
		from = max(from, area+"/")
		end = []byte(area + "0") // 0 follows /
	}
	scanErr := statetable.Scan(r, Apps, []byte(from), end, func(_ []byte, app App) (more bool) {
		more, err = fn(&app)
		return more && err == nil
	})
	return cmp.Or(err, scanErr)
}

// GetRelease returns a release of an app, or not_found. Its bytes are valid as long as r is.
func GetRelease(r state.Reader, app string, number uint64) (*Release, error) {
	release, err := statetable.Get[Release](r, AppReleases, ReleaseKey(app, number))
	if release == nil {
		return nil, errs.New(errs.NotFound, "release: app %s has no release %d; its history lists those that are kept", app, number).
			With(errs.Detail{Field: "release"})
	}
	return release, err
}

// Releases returns the kept releases of an app, oldest first. Their bytes are valid as long as r is.
func Releases(r state.Reader, app string) (all []Release, err error) {
	start, end := ownedRange(app)
	r.Scan(AppReleases, start, end, func(_, row []byte) bool {
		var release Release
		release, err = record.Decode[Release](row)
		all = append(all, release)
		return err == nil
	})
	return all, err
}

// GetInstance returns what a host last reported about an app. It is empty if there is no report.
func GetInstance(r state.Reader, app *App, host string) (*Instance, error) {
	instance, err := statetable.Get[Instance](r, AppInstances, pairKey(host, app.Key))
	if instance == nil || instance.Incarnation != app.Incarnation {
		return &Instance{}, err
	}
	return instance, err
}

// ReportingHosts returns, by app, the hosts whose report matches. It includes apps that are gone.
func ReportingHosts(r state.Reader, match func(*Instance) bool) (map[string][]*Host, error) {
	hosts := map[string][]*Host{}
	return hosts, statetable.Scan(r, AppInstances, nil, nil, func(key []byte, report Instance) bool {
		if !match(&report) {
			return true
		}
		if host, err := GetHost(r, string(key[:bytes.IndexByte(key, 0)])); err == nil {
			hosts[report.App] = append(hosts[report.App], host)
		}
		return true
	})
}
