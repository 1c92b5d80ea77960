apiVersion: v2
name: plone
version: 1.0.0
description: A substitute for Plone's chart, with what matters to a move.
