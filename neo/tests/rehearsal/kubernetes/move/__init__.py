"""The part `kubernetes-move`: a Plone site moves from RelStorage to NEO, and back."""
