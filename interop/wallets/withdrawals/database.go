package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

var (
	errUnknown = errors.New("there is no such withdrawal")
	errReused  = errors.New("this id belongs to a withdrawal with another recipient or amount")
)

var (
	allBucket        = []byte("withdrawals") // by id; they are never deleted, so that an id is never paid again
	unfinishedBucket = []byte("unfinished")  // only ids
	settingsBucket   = []byte("settings")
)

// database is a store in one file. bbolt syncs each change to the disk, and locks the file against a second instance of the service.
type database struct{ *bbolt.DB }

// openDatabase opens or creates the database of an account. Its nonces would be wrong for any other account.
func openDatabase(path, account string) (database, error) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Second})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return database{}, fmt.Errorf("another process is using %s", path)
	} else if err != nil {
		return database{}, fmt.Errorf("opening %s: %w", path, err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{allBucket, unfinishedBucket, settingsBucket} {
			if _, err := tx.CreateBucketIfNotExists(name); err != nil {
				return err
			}
		}
		settings, key := tx.Bucket(settingsBucket), []byte("account")
		if owner := settings.Get(key); owner != nil && string(owner) != account {
			return fmt.Errorf("%s belongs to %s, not to %s", path, owner, account)
		}
		return settings.Put(key, []byte(account))
	})
	if err != nil {
		return database{}, errors.Join(err, db.Close())
	}
	return database{db}, nil
}

// add queues a withdrawal. If its id is known, add changes nothing, and returns the stored withdrawal.
func (db database) add(order withdrawal) (w *withdrawal, err error) {
	err = db.Update(func(tx *bbolt.Tx) error {
		w, err = get(tx, order.ID)
		if err == nil && (w.To != order.To || w.Wei.Cmp(order.Wei) != 0) {
			return errReused
		}
		if !errors.Is(err, errUnknown) {
			return err
		}
		w = &withdrawal{ID: order.ID, To: order.To, Wei: order.Wei, State: queued}
		if w.Sequence, err = tx.Bucket(allBucket).NextSequence(); err != nil {
			return err
		}
		return put(tx, w)
	})
	return w, err
}

func (db database) find(id string) (w *withdrawal, err error) {
	err = db.View(func(tx *bbolt.Tx) error {
		w, err = get(tx, id)
		return err
	})
	return w, err
}

func (db database) unfinished() (all []*withdrawal, _ error) {
	err := db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket(unfinishedBucket).ForEach(func(id, _ []byte) error {
			w, err := get(tx, string(id))
			all = append(all, w)
			return err
		})
	})
	if err != nil {
		return nil, fmt.Errorf("reading the withdrawals: %w", err)
	}
	slices.SortFunc(all, func(a, b *withdrawal) int { return cmp.Compare(a.Sequence, b.Sequence) })
	return all, nil
}

func (db database) save(w *withdrawal) error {
	return db.Update(func(tx *bbolt.Tx) error { return put(tx, w) })
}

func get(tx *bbolt.Tx, id string) (*withdrawal, error) {
	record := tx.Bucket(allBucket).Get([]byte(id))
	if record == nil {
		return nil, errUnknown
	}
	w := new(withdrawal)
	return w, json.Unmarshal(record, w)
}

func put(tx *bbolt.Tx, w *withdrawal) error {
	record, err := json.Marshal(w)
	if err != nil {
		return err
	}
	id := []byte(w.ID)
	if err := tx.Bucket(allBucket).Put(id, record); err != nil {
		return err
	}
	if w.finished() {
		return tx.Bucket(unfinishedBucket).Delete(id)
	}
	return tx.Bucket(unfinishedBucket).Put(id, []byte{})
}
