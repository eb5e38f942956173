expect:
- {from: default/web, to: "default/db:5432", verdict: allow}
- {name: fails, from: default/db, to: "default/web:80", verdict: allow}
