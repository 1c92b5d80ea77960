"""The part `stack`: a Plone project of Cookieplone's shape replaces PostgreSQL by `neoserver`."""
