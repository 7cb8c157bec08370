package access

import (
	"context"
	"encoding/hex"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/clock"
	"nekoq/services/datafile"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// RecoveryFile is the file in a node's data directory that requests a new API token for root.
const RecoveryFile = "auth-recovery"

// NewRecovery generates an API token for root, and the content of the RecoveryFile for it. The token
// becomes valid once a majority of the nodes has that file.
func NewRecovery() (token, request string) {
	token, id, hash := credentials.NewToken()
	return token, id + "." + hex.EncodeToString(hash)
}

// WriteRecovery writes a request from NewRecovery to a node's data directory.
func WriteRecovery(dir, request string) error {
	if _, _, err := parseRecovery(request); err != nil {
		return err
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return errs.New(errs.NotFound, "%s is not a node's data directory", dir).Wrap(err)
	}
	if err := datafile.Replace(filepath.Join(dir, RecoveryFile), []byte(request+"\n")); err != nil {
		return errs.DataFile("the data directory "+dir, err, "")
	}
	return nil
}

func parseRecovery(request string) (id string, hash []byte, err error) {
	id, digits, _ := strings.Cut(strings.TrimSpace(request), ".")
	hash, err = hex.DecodeString(digits)
	if err != nil || id == "" || len(hash) != len(credentials.HashSecret("")) {
		return "", nil, errs.New(errs.InvalidArgument,
			"this is not the value that `nekoq auth recover` printed on the first node; copy the whole line")
	}
	return id, hash, nil
}

// recoveryVoteInterval is how often a node repeats its vote to learn whether enough nodes have the same file.
const recoveryVoteInterval = 5 * time.Second

// UseFolder makes Run poll the data directory dir for a RecoveryFile and submit a vote for it. quorum
// returns the number of nodes in a majority, or 0 if this node has no vote.
func (s *Service) UseFolder(dir string, quorum func() int) {
	s.recovery = &recoveryVoter{
		store:  s.store,
		clock:  s.clock,
		log:    s.log,
		path:   filepath.Join(dir, RecoveryFile),
		quorum: quorum,
	}
}

// recoveryVoter votes for the token in this node's RecoveryFile. It is not safe for concurrent use.
type recoveryVoter struct {
	store  *store
	clock  clock.Clock
	log    *slog.Logger
	path   string
	quorum func() int // see UseFolder

	lastLogged  string    // the content of the file whose outcome was logged last
	nextAttempt time.Time // when to vote again for that content
}

// poll votes if the file exists, and removes it once its token is valid.
func (v *recoveryVoter) poll(ctx context.Context) {
	content, err := os.ReadFile(v.path)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}

	request := string(content)
	now := v.clock.Now()
	if request == v.lastLogged && now.Before(v.nextAttempt) {
		return
	}
	isNew := v.nextAttempt.IsZero() || request != v.lastLogged
	v.nextAttempt = now.Add(recoveryVoteInterval)
	logOnce := func(log func(string, ...any), message string, args ...any) {
		if isNew {
			log(message, args...)
		}
		v.lastLogged = request
	}

	var id string
	var hash []byte
	if err == nil {
		id, hash, err = parseRecovery(request)
	} else {
		err = errs.DataFile(v.path, err, "")
	}
	if err != nil {
		logOnce(v.log.Error, "cannot read the root recovery file", "file", v.path, "error", err)
		return
	}

	need := v.quorum()
	if need == 0 {
		logOnce(v.log.Error, "a read replica has no vote in a root recovery; put the file on a majority of the voters", "file", v.path)
		return
	}

	out, err := v.vote(ctx, id, hash, need)
	if err != nil {
		return // Run retries, for example until there is a leader
	}
	if !out.Made {
		logOnce(v.log.Warn, "ROOT RECOVERY IN PROGRESS: a new token becomes valid once enough nodes have the same file",
			"file", v.path, "have", out.Have, "need", out.Need)
		return
	}

	v.log.Warn("ROOT HAS A NEW TOKEN: a majority of the nodes has the recovery file in its data directory", "token", id)
	if err := os.Remove(v.path); err != nil {
		v.log.Error("cannot remove the file of a completed root recovery", "file", v.path, "error", err)
	}
}

func (v *recoveryVoter) vote(ctx context.Context, tokenID string, hash []byte, need int) (accesstable.Recovered, error) {
	r := v.store.replica()
	vote := accesstable.Recovery{Node: r.NodeID(), Token: tokenID, Hash: hash, Need: uint64(need)}
	out, _, err := replica.SubmitFor[accesstable.Recovered](replica.AsNode(ctx, "recovery"), r, accesstable.KindRecover, &vote)
	return out, err
}
