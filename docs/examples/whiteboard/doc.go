// Whiteboard is the backend of the application that README.md explains. Run it with
// "make example-whiteboard".
package main
