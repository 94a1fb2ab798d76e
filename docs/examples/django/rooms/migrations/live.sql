-- rooms/migrations/live.sql
CREATE FUNCTION publish_to_room() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM kleeblatt.publish('app.room.' || kleeblatt.uri_component(room::text))
    FROM (SELECT OLD.room UNION SELECT NEW.room) AS changed
    WHERE room IS NOT NULL;
    RETURN NULL;
END $$;
CREATE TRIGGER publish AFTER INSERT OR UPDATE OR DELETE ON rooms_message
FOR EACH ROW EXECUTE FUNCTION publish_to_room();

-- A recheck ends the subscriptions that is_member now denies. It delays the user's events, so an
-- update causes one only if it changes the room or the user.
CREATE FUNCTION recheck_member() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF (OLD.room, OLD.user_id) IS DISTINCT FROM (NEW.room, NEW.user_id) THEN
        PERFORM kleeblatt.recheck(OLD.user_id::text);
    END IF;
    RETURN NULL;
END $$;
CREATE TRIGGER recheck AFTER UPDATE OR DELETE ON rooms_membership
FOR EACH ROW EXECUTE FUNCTION recheck_member();
