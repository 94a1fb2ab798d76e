from django.db import models


class Membership(models.Model):
    room = models.TextField()
    user = models.ForeignKey("auth.User", on_delete=models.CASCADE)


class Message(models.Model):
    room = models.TextField()
    text = models.TextField()
