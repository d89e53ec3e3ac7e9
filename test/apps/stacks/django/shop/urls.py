from django.conf import settings
from django.http import HttpResponse
from django.urls import path

from .models import Item


def index(request):
    return HttpResponse(f"release {settings.RELEASE} has {len(Item.objects.all())} items")


def item(request, key):
    if request.method == "POST":
        Item.objects.create(key=key, value=request.POST["value"])
    return HttpResponse(Item.objects.get(key=key).value)


urlpatterns = [path("", index), path("health", lambda _: HttpResponse()), path("items/<key>", item)]
