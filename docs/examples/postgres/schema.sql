-- schema.sql
CREATE TABLE logins (
    cookie text PRIMARY KEY DEFAULT gen_random_uuid(),
    -- Scripts and logs see the jti, so it must differ from the cookie.
    jti text NOT NULL DEFAULT gen_random_uuid(),
    username text NOT NULL
);
CREATE TABLE members (
    id serial PRIMARY KEY,
    room text NOT NULL,
    username text NOT NULL,
    UNIQUE (username, room)
);
CREATE TABLE messages (
    id serial PRIMARY KEY,
    room text NOT NULL,
    username text NOT NULL,
    text text NOT NULL
);
CREATE TABLE notifications (id serial PRIMARY KEY, username text NOT NULL, text text NOT NULL);

-- A change of a message is published to its room. OLD is null in an INSERT, and NEW in a DELETE.
CREATE FUNCTION publish_to_room() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM kleeblatt.publish('app.room.' || kleeblatt.uri_component(room))
    FROM (SELECT OLD.room UNION SELECT NEW.room) AS changed
    WHERE room IS NOT NULL;
    RETURN NULL;
END $$;
CREATE TRIGGER publish AFTER INSERT OR UPDATE OR DELETE ON messages
FOR EACH ROW EXECUTE FUNCTION publish_to_room();

-- A change of a membership or a notification is published to its user.
CREATE FUNCTION publish_to_user() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM kleeblatt.publish('app.user.' || kleeblatt.uri_component(username))
    FROM (SELECT OLD.username UNION SELECT NEW.username) AS changed
    WHERE username IS NOT NULL;
    RETURN NULL;
END $$;
CREATE TRIGGER publish AFTER INSERT OR UPDATE OR DELETE ON members
FOR EACH ROW EXECUTE FUNCTION publish_to_user();
CREATE TRIGGER publish AFTER INSERT OR UPDATE OR DELETE ON notifications
FOR EACH ROW EXECUTE FUNCTION publish_to_user();

-- A removed member loses the room. A recheck delays the user's events, so skip it for an update
-- that changes neither the room nor the user.
CREATE FUNCTION recheck_member() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF (OLD.room, OLD.username) IS DISTINCT FROM (NEW.room, NEW.username) THEN
        PERFORM kleeblatt.recheck(OLD.username);
    END IF;
    RETURN NULL;
END $$;
CREATE TRIGGER recheck AFTER UPDATE OR DELETE ON members
FOR EACH ROW EXECUTE FUNCTION recheck_member();

-- Deleting a login disconnects all of its tabs.
CREATE FUNCTION revoke_login() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM kleeblatt.revoke_token(OLD.jti);
    RETURN NULL;
END $$;
CREATE TRIGGER revoke_token AFTER DELETE ON logins
FOR EACH ROW EXECUTE FUNCTION revoke_login();
