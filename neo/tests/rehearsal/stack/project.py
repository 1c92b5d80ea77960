"""The backend's files, as Cookieplone generates them: for uv, or for mxdev."""
from . import plone_images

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
CLASSIC_DOCKERFILE = '''\
FROM %s AS builder
COPY . /app/src
WORKDIR /app/src
RUN uv pip install -p /app mxdev && /app/bin/mxdev -c mx.ini
RUN uv pip install -p /app -r requirements-mxdev.txt
RUN mv /app_skeleton/* /app

FROM %s
COPY --from=builder --chown=500:500 /app /app
RUN ln -s /data /app/var
''' % (plone_images.BUILDER, plone_images.RUNTIME)
FILES = {
    'backend/.dockerignore': '.venv\n',
    'backend/Dockerfile': DOCKERFILE,
    'backend/pyproject.toml': PYPROJECT,
}
CLASSIC_FILES = {
    'backend/Dockerfile': CLASSIC_DOCKERFILE,
    'backend/mx.ini': '[settings]\n',
    'backend/requirements.txt': '\n'.join(plone_images.REQUIREMENTS) + '\n',
}
