from django.db import models


class User(models.Model):
    name = models.TextField(primary_key=True)
    is_authenticated = True
    is_active = True

    def __str__(self) -> str:
        return self.name


class Membership(models.Model):
    room = models.TextField()
    user = models.ForeignKey(User, on_delete=models.CASCADE)
