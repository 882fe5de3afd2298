package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// tokenHolder is a program with an API token.
type tokenHolder struct {
	consumer
	host, secret   string
	ttl, maxTTL    time.Duration
	expires, limit time.Time
}

func (t *tokenHolder) noteRenewal() {
	t.expires = time.Now().Add(min(t.ttl, time.Until(t.limit)))
}

func (t *tokenHolder) createCommand() string {
	return fmt.Sprintf("token create --name %s --ttl %s --max-ttl %s --out FILE", t.name, t.ttl, t.maxTTL)
}

func (c *agingCompany) addTokens() {
	c.addToken("fixed", 50*oneDay, 50*oneDay, c.callTransit)
	c.addToken("approle", 80*oneDay, 80*oneDay, c.callAppRole)
	c.addToken("payroll", 110*oneDay, 110*oneDay, c.callTransit).every = oneMonth
	c.addGateway()

	early := c.addRenewingToken("agent", 130*oneDay)
	early.daily = func() {
		if left := time.Until(early.expires); left > time.Hour && left < early.ttl/2 {
			c.renewSelf(early)
		}
	}

	late := c.addRenewingToken("spring", 140*oneDay)
	late.unproven = true
	late.daily = func() {
		c.alarm = time.Time{}
		if late.limit.Sub(late.expires) > dateError {
			c.alarm = late.expires.Add(-5 * time.Second)
		}
	}
	c.onAlarm = func() {
		c.renewSelf(late)
		late.unproven = false
	}

	c.addAWSCredential()
}

// addGateway adds a program that never renews the guide's renewable token.
func (c *agingCompany) addGateway() {
	t := c.addToken("gateway", oneMonth, oneYear, c.callTransit)
	follow := t.remedy
	t.remedy = func(e *vaultpb.CalendarEntry) {
		if time.Until(t.limit) > 4*oneMonth {
			follow(e)
		} else { // so that it has one date at a time
			c.createToken(t, t.createCommand()+" --returning")
		}
	}
}

// addRenewingToken adds a program that only its token's maximum stops.
func (c *agingCompany) addRenewingToken(name string, maxTTL time.Duration) *tokenHolder {
	t := c.addToken(name, oneMonth, maxTTL, c.callTransit)
	t.ends = func() time.Time { return t.limit }
	t.notice = lastTenthOf(maxTTL)
	return t
}

func (c *agingCompany) addToken(name string, ttl, maxTTL time.Duration, call func(*tokenHolder) error) *tokenHolder {
	t := &tokenHolder{host: c.newHost(), ttl: ttl, maxTTL: maxTTL}
	t.consumer = consumer{name: name, notice: lastTenthOf(ttl), alerts: []string{"clients-ending"}}
	t.call = func() error { return call(t) }
	t.ends = func() time.Time { return t.expires }
	t.remedy = func(e *vaultpb.CalendarEntry) {
		line := arguments(e.GetCommand())
		if strings.HasPrefix(line, "token renew") {
			t.noteRenewal()
			c.do(line)
			return
		}
		c.createToken(t, line)
		if t.every > 0 { // until its next call, nothing else shows that it has the new one
			c.do("token revoke --reason replaced " + e.GetId())
		}
	}
	c.createToken(t, t.createCommand())
	c.do("grant " + name + " encrypt " + sharedKey)
	c.consumers = append(c.consumers, &t.consumer)
	return t
}

func (c *agingCompany) createToken(t *tokenHolder, line string) {
	t.limit = time.Now().Add(t.maxTTL)
	t.noteRenewal()
	t.secret = c.createSecret(line)
	t.id = strings.Split(t.secret, "_")[1]
}

// createSecret returns what a command writes to FILE.
func (c *agingCompany) createSecret(line string) string {
	file := filepath.Join(c.t.TempDir(), "secret")
	c.do(strings.Replace(line, "FILE", file, 1))
	text, err := os.ReadFile(file)
	c.must(err)
	return strings.TrimSpace(string(text))
}

func (c *agingCompany) renewSelf(t *tokenHolder) {
	t.noteRenewal()
	c.must(c.postVault(t.host, t.secret, "auth/token/renew-self", "{}"))
}

func (c *agingCompany) addAWSCredential() {
	t := &tokenHolder{host: c.newHost(), ttl: 100 * oneDay}
	t.consumer = consumer{name: "amazon", notice: aMonthAhead, alerts: []string{"aws-credentials-ending"}}
	var accessKeyID string
	create := func(line string) {
		t.expires = time.Now().Add(t.ttl)
		file := c.createSecret(line)
		_, err := fmt.Sscanf(file, "[default]\naws_access_key_id = %s\naws_secret_access_key = %s", &accessKeyID, &t.secret)
		c.must(err)
		t.id, _ = warrant.ParseAccessKeyID(accessKeyID)
	}
	t.call = func() error { return c.callKMS(t.host, accessKeyID, t.secret) }
	t.ends = func() time.Time { return t.expires }
	t.remedy = func(e *vaultpb.CalendarEntry) {
		old := accessKeyID
		create(arguments(e.GetCommand()))
		c.do("aws credential revoke --yes --reason replaced " + old)
	}
	create("aws credential create --name amazon --out FILE --ttl " + t.ttl.String())
	c.do("grant amazon encrypt " + sharedKey)
	c.consumers = append(c.consumers, &t.consumer)
}
