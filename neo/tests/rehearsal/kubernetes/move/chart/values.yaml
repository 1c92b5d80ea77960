site: {create: true}
pack: {enabled: true}
postgresql: {enabled: true}
storage: {type: relstorage}
backend: {env: []}
