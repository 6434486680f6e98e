# Voters keep the jobs and the state. `admin` lets `phoenix jobs` on a voter see every job.
- { effect: allow, action: vote, from: voter, to: control-plane }
- { effect: allow, action: admin, from: voter, to: control-plane }

# Workers run the assistant, and declare its quota and the nightly job. `admin` also lets them pause it.
- { effect: allow, action: host, from: worker, to: assistant }
- { effect: allow, action: state, from: worker, to: assistant }
- { effect: allow, action: admin, from: worker, to: assistant }
- { effect: allow, action: send, from: worker, to: assistant, type: digest }

# Front ends act for the two HTTP clients, which are named by their tokens.
- { effect: allow, action: host, from: web, to: app }
- { effect: allow, action: host, from: web, to: reviewer }
- { effect: allow, action: send, from: app, to: assistant, type: turn }
- { effect: allow, action: send, from: app, to: assistant, type: draft }
- { effect: allow, action: send, from: reviewer, to: assistant, type: approve }
