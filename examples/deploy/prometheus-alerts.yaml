# Prometheus alert rules for phoenix-mesh. Add this file to `rule_files`. The rules work with any job name.
groups:
  - name: phoenix-mesh
    rules:
      # A target that was removed from service discovery has no `up` series, so a deployment does not trigger this.
      - alert: PhoenixNodeDown
        expr: up == 0 and on (job, instance) last_over_time(phoenix_node_info[1d])
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.instance }} does not answer scrapes.
          description: Its durable messages are not delivered until it runs again.

      - alert: PhoenixNodeIsolated
        expr: phoenix_members{state="alive"} == 0 and on (job) count by (job) (phoenix_node_info) > 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.instance }} sees no other node.
          description: Run `phoenix doctor` there to check its bootstrap addresses and keys.

      - alert: PhoenixNodeOverloaded
        expr: avg_over_time((phoenix_overload_level > bool 0)[5m:30s]) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} sheds load most of the time.
          description: Add instances, or move CPU-bound handlers to another process.

      - alert: PhoenixAgentFailing
        expr: |
          sum by (job, agent) (rate(phoenix_agent_failures_total[10m]))
            / sum by (job, agent) (rate(phoenix_agent_handled_total[10m])) > 0.1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Agent {{ $labels.agent }} fails {{ $value | humanizePercentage }} of its work.
          description: The Agents view of `phoenix dashboard` shows its recent errors.

      # Both windows must exceed the duration of your longest handler.
      - alert: PhoenixAgentStalled
        expr: |
          phoenix_agent_pending > 0 and min_over_time(phoenix_agent_pending[30m]) > 0
            and phoenix_agent_pending offset 30m > 0
            and on (job, instance, agent) sum without (kind) (increase(phoenix_agent_handled_total[30m])) == 0
        labels: { severity: warning }
        annotations:
          summary: Agent {{ $labels.agent }} on {{ $labels.instance }} has work but started none for 30 minutes.
          description: A handler may be waiting for something that never completes.

      # The rule above needs a running worker. The window bridges a change of leader.
      - alert: PhoenixJobsWithoutWorker
        expr: max by (job, agent) (max_over_time(phoenix_jobs_waiting{reason=~"no-worker|no-handler|unreachable"}[2m])) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Jobs of agent {{ $labels.agent }} have waited for 30 minutes without a worker that can run them.
          description: Start its workers, and check that they have a handler for each type in `phoenix jobs list`.

      - alert: PhoenixOutboxGrowing
        expr: min_over_time(phoenix_outbox_messages[15m]) > 1000 and deriv(phoenix_outbox_messages[15m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} sends faster than its receivers acknowledge.
          description: Check that the receiving agents run, and add instances if they are busy.

      - alert: PhoenixDeadLetters
        expr: phoenix_dead_letters > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} holds {{ $value }} dead letters.
          description: Replay or drop them with `phoenix dashboard` or `phoenix dead-letters`.

      # Failed jobs are kept for days, so this fires only while their number is higher than it recently was.
      - alert: PhoenixJobsFailing
        expr: |
          max by (job, agent) (phoenix_replicated_jobs{state="failed"}) > 0
            unless max by (job, agent) (phoenix_replicated_jobs{state="failed"})
              <= max by (job, agent) (max_over_time(phoenix_replicated_jobs{state="failed"}[15m] offset 15m))
        labels: { severity: warning }
        annotations:
          summary: Agent {{ $labels.agent }} has new failed jobs, and {{ $value }} in all.
          description: Inspect them with `phoenix jobs list`, and run them again with `phoenix jobs retry`.

      - alert: PhoenixMessagesDropped
        expr: rate(phoenix_dropped_total[5m]) > 0 or rate(phoenix_subscriptions_dropped_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} keeps losing at-most-once messages or publications.
          description: A receiver is missing or too slow.

      - alert: PhoenixCircuitOpen
        expr: sum without (state) (phoenix_circuits) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} avoids {{ $value }} failing instances.
          description: The Agents view of `phoenix dashboard` names them.

      - alert: PhoenixSubscriberLagging
        expr: min_over_time(phoenix_subscription_lag_messages[10m]) > 1000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Agent {{ $labels.agent }} stays over 1,000 publications behind on {{ $labels.pattern }}.
          description: Speed up the subscriber, or share its work in a queue group.

      # The leader of the replicated topics reports these two. The windows bridge a change of leader.
      - alert: PhoenixPositionLagging
        expr: max by (job, agent, queue, name, pattern) (max_over_time(phoenix_position_lag_messages[2m])) > 1000
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.agent }}{{ $labels.queue }} is {{ $value }} replicated publications behind on {{ $labels.pattern }}."
          description: Run `phoenix positions list` to see whether it has a holder. If so, speed it up or add members.

      - alert: PhoenixPositionStalled
        expr: max by (job, agent, queue, name, pattern) (max_over_time(phoenix_position_oldest_unread_seconds[2m])) > 1800
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.agent }}{{ $labels.queue }} has left a publication on {{ $labels.pattern }} unread for {{ $value | humanizeDuration }}."
          description: Start or repair its subscriber before the publication expires or the position fills the log. If it is retired, run `phoenix positions delete`.

      - alert: PhoenixGroupWithoutLeader
        expr: max by (job, group) (phoenix_consensus_has_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Raft group {{ $labels.group }} has no leader.
          description: It accepts no writes until a majority of its voters can reach each other.

      - alert: PhoenixFollowerLagging
        expr: phoenix_consensus_lag_entries > 1000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A follower of Raft group {{ $labels.group }} lacks {{ $value }} entries.
          description: Restart or replace that voter before another one fails.

      - alert: PhoenixVoterDisksFilling
        expr: max by (job) (phoenix_consensus_disk_usage_ratio) > 0.75
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The replicated backlog takes {{ $value | humanizePercentage }} of what the voters' disks allow.
          description: New jobs and publications are refused at 100%. Add workers, delete unused positions, or enlarge the disks.

      - alert: PhoenixSnapshotsFailing
        expr: increase(phoenix_events_total{kind="snapshot-failed"}[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.instance }} cannot write a Raft snapshot.
          description: Its log gives the cause. A group whose state is too large refuses writes until keys are deleted.

      # The threshold must be below the time that remains when your issuer renews a certificate or revocation list.
      - alert: PhoenixCertificateExpiring
        expr: phoenix_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: On node {{ $labels.instance }}, {{ $labels.key }} expires within 7 days or has expired.
          description: Renew it and replace the file. Peers refuse a node whose certificate has expired.
