package access

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/bcrypt"

	"nekoq/internal/clusterversion"
	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/errs"
	"nekoq/services/state"
)

func TestDeletedUsersDoNotBlockThePasswordThatTheyShare(t *testing.T) {
	f := newRevokeFixture(t)
	hash, err := bcrypt.GenerateFromPassword([]byte("fleet"), bcrypt.MinCost)
	require.NoError(t, err)
	setPassword := func(user string) {
		f.do(accesstable.KindUserSet, &accesstable.UserSettings{Name: user, Changes: accesstable.SetPassword, Hash: hash})
	}

	for i := range 11 {
		user := fmt.Sprint("retired", i)
		setPassword(user)
		f.do(accesstable.KindUserDelete, &accesstable.Name{Name: user})

		_, err := f.basic(user, "fleet", "10.0.0.1:5000")
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
	}

	setPassword("ann")
	f.logIn("ann", "fleet")
}

func TestUncheckedGuessesCannotProbeTheCache(t *testing.T) {
	recent, now := newRecentLogins(), time.Now()
	right := credentials.Attempt{User: "ann", Addr: "10.0.0.1:1", Hash: []byte("hash"), Password: "right"}
	recent.add(right, now)

	for i := range 10 {
		require.True(t, recent.confirms(right, now))
		guess := right
		guess.Password = fmt.Sprint("guess", i)
		recent.noteUnchecked(guess, now)
	}
	require.False(t, recent.confirms(right, now))

	right.Addr = "10.0.0.2:1"
	require.True(t, recent.confirms(right, now))
}

func TestTokenLimitLeavesRoomForSmallUsersAndRoot(t *testing.T) {
	f := newRevokeFixture(t)
	addTokens := func(user string, n int) {
		for i := range n {
			f.do(accesstable.KindTokenAdd, &accesstable.Token{ID: fmt.Sprint(user, i), User: user})
		}
	}
	create := func(user string) error {
		_, err := f.service.createToken(f.request("root", ""), &api.CreateTokenRequest{User: user})
		return err
	}
	addTokens("root", 1000)
	addTokens("ann", accesstable.MaxTokens-1000)
	require.ErrorContains(t, create("root"), "the limit of 10000 tokens is reached; revoke", "as older nodes decide")

	f.apply(state.SetClusterVersion(clusterversion.LimitShares))
	require.ErrorContains(t, create("ann"), "user ann has 9,000 of 10,000")
	require.NoError(t, create("service/ci"))
	require.NoError(t, create("root"))

	notices := f.service.Rules("n1")[0].Judge(t.Context())
	require.Len(t, notices, 1)
	require.Contains(t, notices[0].Text, "user ann has 9,000, user root has 1,001, user service/ci has 1")
}
