package table

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

// books is a state with one generator, "invoices", whose options it knows as a node would.
type books struct {
	*meter.Machine
	t *testing.T
	g Generator
}

var (
	yearly        = Options{Template: "{yyyy}-{n}", Reset: "year", Of: "sequence"}
	yearlyWaiting = Options{Template: "{yyyy}-{n}", Reset: "year", Of: "sequence", AfterRestore: AfterRestoreWait}
)

const year = 366 * 24 * time.Hour

func openBooks(t *testing.T, kind string, o Options) *books {
	b := &books{Machine: meter.Open(t, Register), t: t}
	b.Upgrade()
	b.create(kind, o)
	return b
}

func (b *books) create(kind string, o Options) {
	row, _ := b.Apply(KindCreate, record.Encode(&Create{Name: "invoices", Kind: kind, Options: o}))
	var err error
	b.g, err = record.Decode[Generator](row)
	require.NoError(b.t, err)
}

func (b *books) now() time.Time       { return time.UnixMilli(int64(b.Now)).UTC() }
func (b *books) pass(d time.Duration) { b.Now = uint64(b.now().Add(d).UnixMilli()) }

func (b *books) period() (period, start uint64) {
	template, err := b.g.template()
	if err != nil {
		return 0, 0
	}
	period = template.Period(b.now())
	return period, uint64(template.PeriodStart(period).Unix())
}

func (b *books) try(kind command.Kind, payload []byte) ([]byte, error) {
	result, _ := b.Try(kind, payload)
	return result.Data, result.Err
}

func (b *books) tryTake(n uint64) (first uint64, err error) {
	a := Allocation{Element: b.g.Element, N: n}
	a.Period, a.PeriodStart = b.period()
	data, err := b.try(KindAllocate, a.Encode())
	if err != nil {
		return 0, err
	}
	result, err := DecodeAllocationResult(data)
	return result.First, err
}

func (b *books) take(n uint64) (first int) {
	b.t.Helper()
	number, err := b.tryTake(n)
	require.NoError(b.t, err)
	return int(number)
}

func (b *books) lease(holder string) (Block, error) {
	data, err := b.try(KindLeaseSegment, record.Encode(&LeaseSegment{Element: b.g.Element, Holder: holder, Step: 10, Nonce: 1}))
	if err != nil {
		return Block{}, err
	}
	return record.Decode[Block](data)
}

func (b *books) set(next uint64, allowLower bool) error {
	p := Set{Name: b.g.Name, Element: b.g.Element, Next: next, AllowLower: allowLower}
	p.Period, p.PeriodStart = b.period()
	_, err := b.try(KindSet, record.Encode(&p))
	return err
}

// restore treats the state as a backup that is restored after a while.
func (b *books) restore(after time.Duration, r state.Restoration) (counters []state.ResumedCounter) {
	r.Taken = b.now()
	b.pass(after)
	r.Now = b.now()
	r.Counters = &counters
	_, err := b.FinishRestore(r, 0)
	require.NoError(b.t, err)
	return counters
}

func (b *books) view() *state.View {
	v := b.View()
	b.t.Cleanup(v.Release)
	return v
}

func (b *books) waits() []Wait {
	waits, err := Waits(b.view(), b.now(), 10)
	require.NoError(b.t, err)
	return waits
}

func TestSequenceGoesBackOnlyWhenAllowed(t *testing.T) {
	b := openBooks(t, "sequence", Options{})
	require.NoError(t, b.set(735, false))
	require.Equal(t, 735, b.take(1))

	require.Equal(t, errs.FailedPrecond, errs.CodeOf(b.set(735, false)))
	require.NoError(t, b.set(736, false))
	require.NoError(t, b.set(6, true))
	require.Equal(t, 6, b.take(1))
}

func TestSetAppliesToThePresentPeriodAlone(t *testing.T) {
	b := openBooks(t, "format", yearly)
	require.NoError(t, b.set(735, false))
	require.Equal(t, 735, b.take(1))

	b.pass(year)
	require.Equal(t, 1, b.take(1))
}

func TestCounterThatWasSetBelowItsStartStillJumps(t *testing.T) {
	b := openBooks(t, "sequence", Options{Start: 735})
	require.NoError(t, b.set(1, true))
	require.Equal(t, 1, b.take(5))

	resumed := b.restore(time.Minute, state.Restoration{})
	require.EqualValues(t, 5, resumed[0].Last)
	require.InDelta(t, 220_000, b.take(1), 10_000)
}

func TestSegmentOnlyGoesForward(t *testing.T) {
	b := openBooks(t, "segment", Options{})
	returned, err := b.lease("a")
	require.NoError(t, err)
	kept, err := b.lease("b")
	require.NoError(t, err)
	giveBack := func(holder string, block Block) error {
		_, err := b.try(KindReturnSegment, record.Encode(&ReturnSegment{Element: b.g.Element, Holder: holder, Nonce: 1, Blocks: []Block{block}}))
		return err
	}
	require.NoError(t, giveBack("a", returned))

	require.Equal(t, errs.InvalidArgument, errs.CodeOf(b.set(20, true)))
	require.NoError(t, b.set(5000, false))
	require.Equal(t, errs.StaleToken, errs.CodeOf(giveBack("b", kept)))
	block, err := b.lease("c")
	require.NoError(t, err)
	require.EqualValues(t, 5000, block.Lo)
}

func TestBlockFromBeforeASetIsNotLeasedAgain(t *testing.T) {
	b := openBooks(t, "segment", Options{})
	old, err := b.lease("node")
	require.NoError(t, err)
	require.NoError(t, b.set(5000, false))
	prefetched, err := b.lease("node")
	require.NoError(t, err)

	b.Apply(KindReturnSegment, record.Encode(&ReturnSegment{Element: b.g.Element, Holder: "node", Nonce: 1, Blocks: []Block{old, prefetched}}))
	for _, holder := range []string{"other", "node"} {
		block, err := b.lease(holder)
		require.NoError(t, err)
		require.GreaterOrEqual(t, block.Lo, uint64(5000), holder)
	}
}

func TestRestoreToAnEarlierMomentFollowsTheNewestChoice(t *testing.T) {
	original := openBooks(t, "sequence", Options{})
	original.Apply(KindUpdate, record.Encode(&Update{Name: "invoices", AfterRestore: AfterRestoreWait}))
	original.take(2)

	b := openBooks(t, "sequence", Options{})
	resumed := b.restore(time.Hour, state.Restoration{Later: original.view()})[0]
	require.True(t, resumed.Waits, "it continues at %d", resumed.Next)
}

func TestWaitingCounterContinuesWhereItIsSet(t *testing.T) {
	b := openBooks(t, "format", yearlyWaiting)
	b.take(5)
	taken := b.now()

	want := []state.ResumedCounter{{Generator: "invoices", Last: 5, Known: taken, Waits: true}}
	require.Equal(t, want, b.restore(time.Hour, state.Restoration{}))
	require.Equal(t, want, b.restore(time.Hour, state.Restoration{}), "a backup of the waiting copy knows no more")
	require.Empty(t, b.restore(time.Hour, state.Restoration{Lossless: true}))

	_, err := b.tryTake(1)
	require.ErrorContains(t, err, "its last known number is 5, as of "+taken.Format(time.RFC3339))
	require.ErrorContains(t, err, "nekoq id set invoices --next N")
	require.Len(t, b.waits(), 1)

	require.NoError(t, b.set(9, false))
	require.Equal(t, 9, b.take(1))
	require.Empty(t, b.waits())
	overtakings, err := Overtakings(b.view(), b.now())
	require.NoError(t, err)
	require.Empty(t, overtakings, "another restore would wait too")
}

func TestSegmentWaits(t *testing.T) {
	b := openBooks(t, "segment", Options{AfterRestore: AfterRestoreWait})
	b.restore(time.Hour, state.Restoration{})
	_, err := b.lease("a")
	require.ErrorContains(t, err, "waits after a restore")
	require.ErrorContains(t, err, "stop the Go clients")

	require.NoError(t, b.set(1, false))
	_, err = b.lease("a")
	require.NoError(t, err)
}

func TestHandoverStartsNoWait(t *testing.T) {
	b := openBooks(t, "format", yearlyWaiting)
	b.take(5)
	b.restore(time.Hour, state.Restoration{Lossless: true})
	require.Equal(t, 6, b.take(1))
}

func TestOnlyAPeriodAfterTheRestoreEndsTheWait(t *testing.T) {
	b := openBooks(t, "format", yearlyWaiting)
	b.take(5)
	b.restore(year, state.Restoration{})
	_, err := b.tryTake(1)
	require.ErrorContains(t, err, "no known number in the current period")

	b.pass(year)
	require.Empty(t, b.waits())
	require.Equal(t, 1, b.take(1))

	// The clock was wrong.
	b.pass(-year)
	back := state.ClockBack()
	b.Apply(back.Kind, back.Payload)
	_, err = b.tryTake(1)
	require.ErrorContains(t, err, "waits after a restore")
}

func TestChoosingToJumpTakesEffectAtTheNextRestore(t *testing.T) {
	b := openBooks(t, "format", yearlyWaiting)
	b.restore(time.Hour, state.Restoration{})
	b.Apply(KindUpdate, record.Encode(&Update{Name: "invoices", AfterRestore: AfterRestoreJump}))
	require.Len(t, b.waits(), 1)

	resumed := b.restore(time.Hour, state.Restoration{})
	require.EqualValues(t, resumed[0].Next, b.take(1))
}

func TestCreatingAgainKeepsTheChoice(t *testing.T) {
	b := openBooks(t, "format", yearlyWaiting)
	b.create("format", yearly)
	require.Equal(t, AfterRestoreWait, b.g.Options.AfterRestore)

	jumping := yearly
	jumping.AfterRestore = AfterRestoreJump
	_, err := b.try(KindCreate, record.Encode(&Create{Name: "invoices", Kind: "format", Options: jumping}))
	require.Equal(t, errs.AlreadyExists, errs.CodeOf(err))
}

func TestGeneratorThatIsCreatedAfterARestoreSkipsNothing(t *testing.T) {
	b := openBooks(t, "format", yearlyWaiting)
	b.restore(time.Hour, state.Restoration{})
	b.Apply(KindDelete, record.Encode(&Delete{Name: "invoices"}))
	require.Empty(t, b.waits())

	fromSix := yearly
	fromSix.Start = 6
	b.create("format", fromSix)
	require.Equal(t, 6, b.take(1))
}

func TestRestoreAfterGoingBackPassesTheNumbersOfTheFirstJump(t *testing.T) {
	b := openBooks(t, "sequence", Options{})
	b.take(8)
	b.restore(time.Hour, state.Restoration{})
	jumped := b.take(3)
	require.NoError(t, b.set(9, true))

	b.restore(time.Minute, state.Restoration{})
	require.Greater(t, b.take(1), jumped+3)
}

func TestSettingIsNoUse(t *testing.T) {
	b := openBooks(t, "sequence", Options{})
	require.NoError(t, b.set(100_000, false))
	b.restore(24*time.Hour, state.Restoration{})
	require.InDelta(t, 6e6, b.take(1), 2e5, "the line of a quiet sequence")
}

func TestRestoreToBeforeASetPassesIt(t *testing.T) {
	for _, choice := range []string{AfterRestoreJump, AfterRestoreWait} {
		original := openBooks(t, "sequence", Options{AfterRestore: choice})
		original.pass(time.Hour)
		require.NoError(t, original.set(1e9, false))
		original.take(1)

		b := openBooks(t, "sequence", Options{AfterRestore: choice})
		resumed := b.restore(2*time.Hour, state.Restoration{Later: original.view()})[0]
		require.EqualValues(t, 1e9, resumed.Last)
		require.Equal(t, original.now(), resumed.Known)
		require.True(t, resumed.Waits || resumed.Next > 1e9, "it continues at %d", resumed.Next)
	}
}

func TestRestoreNamesAJumpBeyondAColumn(t *testing.T) {
	for start, want := range map[int64]string{1: "", 1<<31 - 1000: "2^31", 1 << 32: "", 1<<53 - 1000: "2^53"} {
		var warnings []string
		openBooks(t, "sequence", Options{Start: start}).restore(time.Hour, state.Restoration{Warnings: &warnings})
		if want == "" {
			require.Empty(t, warnings, start)
			continue
		}
		require.Len(t, warnings, 1)
		require.Contains(t, warnings[0], want)
	}
}
