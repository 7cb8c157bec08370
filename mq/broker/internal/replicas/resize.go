package replicas

import (
	"context"
	"errors"
	"maps"

	"github.com/nats-io/nats-server/v2/server"
)

// A new replica of a stream with interest retention gets the consumers later than the messages, and discards
// all that arrive in between. So such a stream retains by limits while it gains replicas. If one update brings
// back the interest and adds replicas, nats-server keeps the limits until the consumers have followed.

// suspendedKey is the metadata key of a stream whose interest retention is suspended.
const suspendedKey = "nekoq-interest-suspended"

func isSuspended(c *server.StreamConfig) bool { return c.Metadata[suspendedKey] != "" }

func hasInterest(c *server.StreamConfig) bool {
	return c.Retention == server.InterestPolicy || isSuspended(c)
}

// SuspendInterest makes an interest stream retain by limits, until the keeper resumes it.
func SuspendInterest(ctx context.Context, srv *Server, c server.StreamConfig) error {
	if c.Retention != server.InterestPolicy {
		return nil
	}
	metadata := map[string]string{suspendedKey: "true"}
	maps.Copy(metadata, c.Metadata)
	c.Retention = server.LimitsPolicy
	c.Metadata = metadata
	return update(ctx, srv, &c)
}

// ResumeInterest gives a configuration its interest retention back, if that is suspended.
func ResumeInterest(c *server.StreamConfig) {
	if isSuspended(c) {
		c.Retention = server.InterestPolicy
		delete(c.Metadata, suspendedKey)
	}
}

// setReplicas changes the replica count of a stream, resumes its interest retention, and ends its replacement.
func (h *Holds) setReplicas(ctx context.Context, srv *Server, all *survey, stream string, count int) error {
	release, err := h.beforeRaise(ctx, srv, all, stream, count)
	var info *server.StreamInfo
	if err == nil {
		info, err = infoOf(ctx, srv, stream) // as late as possible, since the update overwrites all settings
	}
	if err != nil {
		release(true /* failed */)
		return err
	}

	if count < info.Config.Replicas {
		followStream(ctx, srv, stream)
	}
	info.Config.Replicas = count
	ResumeInterest(&info.Config)
	delete(info.Config.Metadata, replacingKey)
	err = update(ctx, srv, &info.Config)
	_, rejected := errors.AsType[*server.ApiError](err)
	release(rejected)
	return err
}

func update(ctx context.Context, srv *Server, c *server.StreamConfig) error {
	ctx, cancel := context.WithTimeout(ctx, maxHold/2)
	defer cancel()
	return srv.API.Call(ctx, "STREAM.UPDATE."+c.Name, c, nil)
}

func infoOf(ctx context.Context, srv *Server, stream string) (*server.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	info := &server.StreamInfo{Cluster: &server.ClusterInfo{}}
	return info, srv.API.Call(ctx, "STREAM.INFO."+stream, nil, info)
}
