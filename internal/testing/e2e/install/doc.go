// Package install tests go install and the Debian, npm and Python packages, outside the checkout.
package install
