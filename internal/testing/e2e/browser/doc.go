// Package browser tests the status page, the JavaScript client and the examples in Chromium.
package browser
