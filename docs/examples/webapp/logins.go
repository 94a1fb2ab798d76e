package main

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"time"
)

// This file stands in for the login that your application already has. It asks for no password, and
// uses a directory as its database.

const (
	cookieName    = "login"
	loginLifetime = 12 * time.Hour
)

var (
	errNoLogin = errors.New("the request has no valid cookie")
	validName  = regexp.MustCompile(`^\w{1,30}$`) // without a dot, so no user has the backend's name
)

type login struct {
	Name    string
	Expires time.Time
	file    string
}

func loginFile(token string) string {
	return filepath.Join(*loginDir, fmt.Sprintf("%x", sha256.Sum256([]byte(token))))
}

func logIn(w http.ResponseWriter, r *http.Request) {
	user := login{Name: r.FormValue("name"), Expires: time.Now().Add(loginLifetime)}
	if !validName.MatchString(user.Name) {
		http.Error(w, "a name must consist of 1 to 30 letters or digits", http.StatusBadRequest)
		return
	}

	token := rand.Text()
	http.SetCookie(w, &http.Cookie{
		Name: cookieName, Value: token, Expires: user.Expires,
		HttpOnly: true, SameSite: http.SameSiteLaxMode, // add Secure when you serve HTTPS
	})
	redirectHome(w, r, saveLogin(token, user))
}

func saveLogin(token string, user login) error {
	record, err := json.Marshal(user)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(*loginDir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(loginFile(token), record, 0o600)
}

// findLogin returns the login of a request's cookie, errNoLogin, or an error of the database.
func findLogin(r *http.Request) (login, error) {
	cookie, err := r.Cookie(cookieName)
	if err != nil {
		return login{}, errNoLogin
	}

	user := login{file: loginFile(cookie.Value)}
	record, err := os.ReadFile(user.file)
	if errors.Is(err, fs.ErrNotExist) {
		return login{}, errNoLogin
	}
	if err != nil {
		return login{}, err
	}

	if err := json.Unmarshal(record, &user); err != nil {
		return login{}, err
	}
	if time.Now().After(user.Expires) {
		return login{}, errNoLogin
	}
	return user, nil
}

// deleteLogin invalidates a request's cookie for all replicas.
func deleteLogin(r *http.Request) (login, error) {
	user, err := findLogin(r)
	if err != nil {
		return login{}, err
	}
	return user, os.Remove(user.file)
}

// redirectHome responds to a form, whose outcome is err.
func redirectHome(w http.ResponseWriter, r *http.Request, err error) {
	if err != nil && !errors.Is(err, errNoLogin) {
		log.Printf("%s: %v", r.URL.Path, err)
		http.Error(w, "the request has failed; the server's log has the cause", http.StatusInternalServerError)
		return
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}
