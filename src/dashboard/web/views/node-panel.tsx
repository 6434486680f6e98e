import type { NodeView } from '../../../monitoring/types.ts'
import { Badge, Card, Facts, Notice } from '../components/basics.tsx'
import { AgentLink } from '../components/links.tsx'
import { age, byteRate, bytes, count, duration, percent, rate } from '../model/format.ts'
import { healthOf, type Mesh, placeOf, statusOf } from '../model/mesh.ts'
import { href, updateQuery } from '../route.ts'

/** The details of the node that is selected in the topology. */
export function NodePanel({ mesh, node }: { mesh: Mesh; node: NodeView }) {
  const { tone, label, meaning } = statusOf(node)
  const health = healthOf(node)
  const agents = mesh.agentsOn(node.peer)
  const actions = (
    <>
      <Badge tone={tone}>{label}</Badge>
      <button type="button" onClick={() => updateQuery({ node: undefined })}>
        Close
      </button>
    </>
  )
  return (
    <Card title={node.name} actions={actions}>
      <div class="scroll">
        {tone !== 'good' && (
          <Notice tone={tone}>
            This node {meaning}.
            {!health && node.reportedAt && ` It last reported ${age(mesh.snapshot.at - node.reportedAt)} ago.`}
          </Notice>
        )}
        <Facts
          facts={{
            Location: placeOf(node) || undefined,
            [node.state === 'failed' ? 'Last agents' : 'Agents']: (
              <span class="inline-list wrap">
                {agents.length === 0 ? 'none' : agents.map((name) => <AgentLink key={name} name={name} />)}
              </span>
            ),
            ...(health && {
              Handled: `${rate(health.rates.handled)}, failed ${rate(health.rates.failed)}`,
              Sent: rate(health.rates.sent),
              Outbox: count(health.outbox),
              Scheduled: count(health.scheduled),
              'Dead letters': <a href={href('dead-letters', { node: node.peer })}>{count(health.deadLetters)}</a>,
              Traffic: `${byteRate(health.rates.bytesSent)} out, ${byteRate(health.rates.bytesReceived)} in`,
              'Event loop': `${percent(health.busy)} busy, ${duration(health.loopLag)} lag`,
              Memory: bytes(health.memory || undefined),
              Members: count(health.members),
              Uptime: age(health.uptime)
            }),
            Version: node.health?.version,
            'Peer ID': <code>{node.peer}</code>
          }}
        />
      </div>
    </Card>
  )
}
