// Chat is the backend of the multi-tenant chat that README.md explains. Run it with "make example".
package main
