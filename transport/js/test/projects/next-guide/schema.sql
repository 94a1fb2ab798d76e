CREATE TABLE members (room text, member text, id serial, PRIMARY KEY (room, member));
CREATE TABLE messages (id serial PRIMARY KEY, room text, text text);
INSERT INTO members VALUES ('red', 'ann'), ('blue', 'ann'), ('blue', 'bob@example.com');
INSERT INTO messages (room, text) VALUES ('red', 'welcome'), ('blue', 'welcome');
CREATE TABLE logins (member text PRIMARY KEY, jti uuid DEFAULT gen_random_uuid());
INSERT INTO logins VALUES ('ann'), ('bob@example.com'), ('eve');
