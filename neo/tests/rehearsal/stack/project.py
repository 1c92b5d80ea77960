"""The files of a project as Cookieplone generates it, without its frontend and its proxy."""
from . import plone_images, postgres_image

DOCKERFILE = '''\
FROM %s AS builder
COPY . /src
WORKDIR /src
RUN uv sync --locked --no-dev --group container --no-editable
RUN mv /app_skeleton/* /app

FROM %s
COPY --from=builder --chown=500:500 /app /app
RUN ln -s /data /app/var
''' % (plone_images.BUILDER, plone_images.RUNTIME)
PYPROJECT = '''\
[project]
name = "site"
version = "1.0"
requires-python = "==3.13.*"
dependencies = %r

[dependency-groups]
container = %r

[tool.uv]
environments = ["sys_platform == 'linux' and implementation_name == 'cpython'"]
''' % (plone_images.REQUIREMENTS, plone_images.CONTAINER_REQUIREMENTS)
STACK = '''\
version: '3.8'

services:
  backend:
    image: site-backend:latest
    environment:
      RELSTORAGE_DSN: "dbname='plone' user='plone' host='db' password='plone'"
    depends_on:
      - db
    networks:
      - nw-public
      - nw-internal
    deploy:
      replicas: 2
      update_config:
        parallelism: 1
        delay: 5s
        order: start-first

  db:
    image: %s
    environment:
      POSTGRES_USER: plone
      POSTGRES_PASSWORD: plone
      POSTGRES_DB: plone
    deploy:
      replicas: 1
      update_config:
        parallelism: 1
        delay: 1s
        order: stop-first
    volumes:
      - vol-site-data:/var/lib/postgresql/data
    networks:
      - nw-internal

volumes:
  vol-site-data:
    driver_opts:
      type: none
      device: /srv/site/data
      o: bind

networks:
  nw-public:
    external: true
  nw-internal:
    internal: true
    driver: overlay
''' % postgres_image.NAME
FILES = {
    'backend/.dockerignore': '.venv\n',
    'backend/Dockerfile': DOCKERFILE,
    'backend/pyproject.toml': PYPROJECT,
}
