package apps

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/internal/wake"
	"nekoq/services/owner"
	"nekoq/services/state"
)

// maxSetBytes limits the releases in an AppSet, so that it fits into one message.
const maxSetBytes = 12 << 20

// feed sends the apps of one host down its stream.
type feed struct {
	service    *Service
	started    bool
	sent       []taskVersion
	registered []string        // the apps that the host may register in discovery
	awaited    <-chan struct{} // the change of permissions that wakes the stream
}

// taskVersion identifies an api.AppTask. Releases are immutable, so comparing versions tells whether
// a set has changed without decrypting it.
type taskVersion struct {
	app, platform                 string
	incarnation, run, stage, step uint64
	mayUndo, hook                 bool
	blocked                       string // why the release to run is withheld
}

// fill adds the host's apps to the next message, if they have changed.
func (f *feed) fill(ctx context.Context, view *state.View, host *table.Host, next *api.Assignment) error {
	var (
		apps       []*appView
		placements []*placement
		versions   []taskVersion
		registered []string
	)
	permissions := f.service.Owners.Changed()
	err := f.service.eachPlacement(view, host, "", func(a *appView, p *placement) bool {
		blocked := owner.Reason(a.checkBlocked(p.run))
		if blocked != "" {
			f.wakeAfter(ctx, permissions, host.Name)
		}
		if a.checkBlocked(p.stage) != nil {
			p.stage = nil // an error would fail the rollout, which only pauses
			f.wakeAfter(ctx, permissions, host.Name)
		}

		apps, placements = append(apps, a), append(placements, p)
		versions = append(versions, taskVersion{
			a.Key, platformOf(host), a.Incarnation, numberOf(p.run), numberOf(p.stage), p.step, p.mayUndo, p.hook, blocked,
		})
		if p.allows(isService) {
			registered = append(registered, a.Key)
		}
		return true
	})
	if err != nil || (f.started && slices.Equal(versions, f.sent)) {
		return err
	}

	for _, app := range f.registered {
		if !slices.Contains(registered, app) {
			f.service.departures.add(idOf(host), app, f.service.Clock.Now())
		}
	}
	f.started, f.sent, f.registered = true, versions, registered

	next.Apps = &api.AppSet{Apps: make([]api.AppTask, len(apps))}
	room := maxSetBytes
	for i, a := range apps {
		p := placements[i]
		next.Apps.Apps[i] = api.AppTask{
			AppRef: refOf(a.App), Incarnation: a.Incarnation, Step: p.step, MayUndo: p.mayUndo, Hook: p.hook,
			Run: a.forHost(p.run, host, versions[i].blocked, &room), Stage: a.forHost(p.stage, host, "", &room),
		}
	}
	return nil
}

// wakeAfter makes the stream call fill again when permissions change. Only the hosts from which a
// release is withheld need that.
func (f *feed) wakeAfter(ctx context.Context, permissions <-chan struct{}, host string) {
	if f.awaited == permissions {
		return
	}
	f.awaited = permissions
	go func() {
		if wake.Wait(ctx, permissions) {
			f.service.streams.Wake(host)
		}
	}()
}

func numberOf(release *table.Release) uint64 {
	if release == nil {
		return 0
	}
	return release.Number
}

// forHost returns a release as a host needs it, and takes its size from room. A release that the
// host cannot run carries the reason, and does not affect its other apps. An agent that runs the
// release already keeps doing so with its own copy.
func (a *appView) forHost(release *table.Release, host *table.Host, blocked string, room *int) *api.HostRelease {
	if release == nil {
		return nil
	}

	out := &api.HostRelease{Number: release.Number}
	if err := a.fillRelease(out, release, host, blocked); err != nil {
		out.Env, out.Error = nil, err.Error()
	}
	encoded, _ := json.Marshal(out) // strings and numbers always encode
	if len(encoded) > *room {
		return &api.HostRelease{
			Number: release.Number,
			Error:  fmt.Sprintf("the definitions of the host's apps exceed %d bytes together; shorten their env and files, or select fewer apps for this host", maxSetBytes),
		}
	}
	*room -= len(encoded)
	return out
}

func (a *appView) fillRelease(out *api.HostRelease, release *table.Release, host *table.Host, blocked string) (err error) {
	if out.Spec, err = specOf(release); err != nil {
		return err
	}
	if blocked != "" {
		return fmt.Errorf("release %d is blocked: %s", release.Number, blocked)
	}
	if len(release.Packages) > 0 {
		found, ok := table.GetPackage(a.view, refOf(a.App), packageFor(release.Packages, host))
		if !ok {
			return fmt.Errorf("release %d has no package for %s", release.Number, platformOf(host))
		}
		out.Package = &found
	}
	out.Env, out.Files, err = a.service.render(a.Key, release, &out.Spec)
	return err
}
