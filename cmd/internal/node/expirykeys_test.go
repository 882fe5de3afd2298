package node

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const archivePeriod = 100 * oneDay // the recipient period of the class archive

// keyConsumer uses one key, with a certificate that is always replaced in time.
type keyConsumer struct {
	consumer
	stored *vaultpb.EncryptReply
}

func (c *agingCompany) addKey(name, flags string) *keyConsumer {
	k := &keyConsumer{consumer: consumer{name: name, notice: aMonthAhead}}
	k.call = func() error { return c.encryptWith(k) }
	c.createAES(name, flags)
	c.consumers = append(c.consumers, &k.consumer)
	return k
}

func (c *agingCompany) createAES(name, flags string) {
	c.do("key create " + name + " --algorithm aes-256-gcm " + flags)
}

func (c *agingCompany) encryptWith(k *keyConsumer) (err error) {
	k.stored, err = c.connect(c.applications[0]).Encrypt(c.ctx(), &vaultpb.EncryptRequest{Name: k.name, Plaintext: jobMessage})
	return err
}

func (c *agingCompany) decryptWith(k *keyConsumer) error {
	_, err := c.connect(c.applications[0]).Decrypt(c.ctx(), &vaultpb.DecryptRequest{Name: k.name, Ciphertext: k.stored.GetCiphertext()})
	return err
}

// storeAgain writes the data under the primary version, and signs the older ones off.
func (c *agingCompany) storeAgain(k *keyConsumer) {
	old := k.stored.GetVersion()
	c.must(c.encryptWith(k))
	if old != 0 && k.stored.GetVersion() > old {
		c.do(fmt.Sprintf("key sign-off %s --below %d --reason re-encrypted", k.name, k.stored.GetVersion()))
	}
}

func (c *agingCompany) addEndingKeys() {
	c.do("class create archive --from lasting --rotate-every 20d --originator-period 25d --recipient-period " + archivePeriod.String())
	for i, every := range []time.Duration{0, oneMonth, oneYear} {
		for _, k := range []*keyConsumer{c.addDatedKey(fmt.Sprint("dated-", i)), c.addArchive(fmt.Sprint("archive-", i))} {
			k.every = every
			k.once = every == oneYear
		}
	}
}

// addDatedKey adds a writer whose key has an end date.
func (c *agingCompany) addDatedKey(name string) *keyConsumer {
	var end time.Time
	nextDate := func() string {
		end = time.Now().Add(70*oneDay + randomTime(c.random, oneMonth))
		return end.UTC().Format(time.RFC3339)
	}
	k := c.addKey(name, "--class lasting --deactivate-at "+nextDate())
	k.alerts = []string{"keys-ending"}
	k.ends = func() time.Time { return end }
	k.remedy = func(e *vaultpb.CalendarEntry) {
		if e.GetEnded() {
			c.do("key rotate " + name)
			c.do("key update " + name + " --deactivate-at " + nextDate())
		} else {
			c.do(strings.Replace(arguments(e.GetCommand()), "TIME", nextDate(), 1))
		}
	}
	return k
}

// addArchive adds a reader whose data stays under one version until its recipient period ends.
func (c *agingCompany) addArchive(name string) *keyConsumer {
	k := c.addKey(name, "--class archive")
	c.storeAgain(k)
	k.alerts = []string{"decryption-ending", "decryption-ended"}
	k.call = func() error { return c.decryptWith(k) }
	k.ends = func() time.Time {
		version := c.state().KeyRecord(fsm.KeyName(name)).VersionRecord(fsm.Version(k.stored.GetVersion()))
		return version.ActivatedAt.Time().Add(archivePeriod)
	}
	k.remedy = func(*vaultpb.CalendarEntry) { c.storeAgain(k) }
	return k
}

// addQuietKeys adds keys whose versions end all year, and are finished by then or were never used.
func (c *agingCompany) addQuietKeys() {
	c.do("class create brief --from lasting --rotate-every 10d --originator-period 14d --recipient-period 28d")
	c.do("class create sessions --from brief --data-lifetime 7d")
	c.createAES("unused", "--class brief")
	c.createAES("unused-dated", "--class lasting --deactivate-at "+time.Now().Add(2*oneMonth).UTC().Format(time.RFC3339))

	sessions := c.addKey("sessions", "--class sessions")
	c.must(c.encryptWith(sessions))
	sessions.call = func() error { return errors.Join(c.decryptWith(sessions), c.encryptWith(sessions)) }

	rewritten := c.addKey("rewritten", "--class archive")
	rewritten.daily = func() { c.storeAgain(rewritten) }
	rewritten.call = func() error { return c.decryptWith(rewritten) }
}

// addCrowdedKey adds a writer that needs a fresh version, and rotates the key itself if the schedule has not.
func (c *agingCompany) addCrowdedKey() {
	const period, versionsLeft = 10 * oneDay, 3
	flags := "--class lasting --rotate-every " + period.String()
	k := c.addKey("crowded", flags)
	record := func() *fsm.Key { return c.state().KeyRecord(fsm.KeyName(k.name)) }
	rotate := func() error {
		_, _, err := c.leader().vault.Keys.Rotate(c.ctx(), c.admin, request(), fsm.KeyName(k.name), time.Time{}, false)
		return err
	}
	for range fsm.MaxVersions - versionsLeft - 1 {
		c.must(rotate())
	}
	k.once = true
	k.unproven = true // at the pace of those rotations, the limit is always near
	k.alerts = []string{"versions-running-out"}
	k.call = func() error {
		if time.Since(record().PrimaryVersion().CreatedAt.Time()) > period+dateError {
			return rotate()
		}
		return c.encryptWith(k)
	}
	k.ends = func() time.Time {
		periods := time.Duration(fsm.MaxVersions - len(record().Versions) + 1)
		return record().PrimaryVersion().CreatedAt.Time().Add(periods * period)
	}
	k.remedy = func(*vaultpb.CalendarEntry) {
		c.do(fmt.Sprintf("key deactivate crowded --version %d --reason replaced --yes", fsm.MaxVersions))
		k.unproven = false
		k.name = "successor"
		c.createAES(k.name, flags)
	}
}
