/** The overview: what runs where, and what needs attention. */

import type { ControlReport } from '../../../../protocols/monitoring/messages.ts'
import type { LinkView, NodeView } from '../../../monitoring/types.ts'
import { ActivityCharts } from '../components/activity-charts.tsx'
import { Badge, Card, Count, Empty, Filter, Header, Notice, Stat, Stats } from '../components/basics.tsx'
import { NodeLink } from '../components/links.tsx'
import { LogTable } from '../components/log-table.tsx'
import { Table } from '../components/table.tsx'
import { byteRate, bytes, clock, count, duration, matches, percent, rate, sum } from '../model/format.ts'
import { healthOf, type Mesh, placeOf, statusOf } from '../model/mesh.ts'
import type { Problem } from '../model/problems.ts'
import { href } from '../route.ts'
import { NodePanel } from './node-panel.tsx'
import { TopologyMap } from './topology-map.tsx'
import type { ViewProps } from './view.ts'

const MAX_PROBLEMS = 50
const MAX_EVENTS = 30
const JOB_STATS = [
  { label: 'Failed jobs', key: 'failed', state: 'failed', tone: 'bad' },
  { label: 'Waiting jobs', key: 'waiting', state: 'waiting', tone: undefined },
  { label: 'Paused jobs', key: 'paused', state: undefined, tone: 'warn' }
] as const
const SEVERITY = { bad: 0, warn: 1, neutral: 2, good: 3 }

export function Topology({ mesh, problems, jobs, query }: ViewProps) {
  const selected = mesh.node(query.node)
  const matching = mesh.nodes.filter((node) =>
    matches(query.filter, node.name, node.peer, placeOf(node), statusOf(node).label, ...mesh.agentsOn(node.peer))
  )
  const logs = mesh.snapshot.logs.filter(({ peer }) => selected === undefined || peer === selected.peer)
  const suffix = selected ? ` of ${selected.name}` : ''
  return (
    <>
      <Header title="Topology">
        <Filter label="Filter by node, zone, state or agent" value={query.filter} />
      </Header>
      {mesh.snapshot.partial && (
        <Notice tone="warn">The mesh may have more nodes than the membership view of the observing node holds.</Notice>
      )}
      {query.node !== undefined && !selected && <Notice tone="warn">The linked node is no longer in the mesh.</Notice>}
      <Summary mesh={mesh} jobs={jobs} />
      <div class="with-panel">
        <TopologyMap mesh={mesh} selected={selected} matching={matching} filter={query.filter} />
        <div class="panel">
          {selected ? (
            <NodePanel mesh={mesh} node={selected} />
          ) : (
            <>
              <Problems problems={problems} />
              <Events mesh={mesh} />
            </>
          )}
        </div>
      </div>
      {!selected && <ActivityCharts />}
      {!selected && <Nodes mesh={mesh} nodes={matching} />}
      <Card title={`Links${suffix}`}>
        <Links mesh={mesh} links={selected ? mesh.linksOf(selected.peer) : mesh.links} />
      </Card>
      <Card title={`Warnings and errors${suffix}`}>
        <LogTable mesh={mesh} logs={logs} />
      </Card>
    </>
  )
}

function Summary({ mesh, jobs }: Pick<ViewProps, 'mesh' | 'jobs'>) {
  const expected = mesh.nodes.filter(({ state }) => state !== 'left')
  const down = expected.filter(({ state }) => state === 'failed' || state === 'suspect').length
  const failures = sum(mesh.agents, ({ failureRate }) => failureRate)
  return (
    <Stats>
      <Stat label="Nodes alive" tone={down > 0 && 'bad'}>
        {count(expected.length - down)} <small>of {count(expected.length)}</small>
      </Stat>
      <Stat label="Handled">{rate(sum(mesh.agents, (agent) => agent.rate))}</Stat>
      <Stat label="Failed" tone={failures > 0 && 'bad'}>
        {rate(failures)}
      </Stat>
      <Stat label="Running jobs">{count(sum(mesh.agents, ({ running }) => running))}</Stat>
      <Stat label="Queued jobs">{count(sum(mesh.agents, ({ queued }) => queued))}</Stat>
      <Stat label="Dead letters" tone={mesh.deadLetters > 0 && 'bad'}>
        {count(mesh.deadLetters)}
      </Stat>
      {jobs &&
        JOB_STATS.map(({ label, key, state, tone }) => (
          <Stat key={key} label={<a href={href('jobs', { state })}>{label}</a>}>
            <Count value={sum(jobs.counts, (each) => each[key])} tone={tone} />
          </Stat>
        ))}
    </Stats>
  )
}

function Problems({ problems }: { problems: Problem[] }) {
  return (
    <Card title="Needs attention" actions={problems.length > 0 && <Badge>{problems.length}</Badge>}>
      {problems.length === 0 && <p class="padded status good">Nothing is failing or stuck.</p>}
      <ul class="problems">
        {problems.slice(0, MAX_PROBLEMS).map(({ tone, subject, text, view, query }, index) => (
          <li key={index}>
            <a href={href(view, query)} class={`status ${tone}`}>
              <span>
                <strong>{subject}</strong> {text}
              </span>
            </a>
          </li>
        ))}
      </ul>
    </Card>
  )
}

function Events({ mesh }: { mesh: Mesh }) {
  return (
    <Card title="Recent changes">
      {mesh.events.length === 0 && <p class="padded muted">Joins, failures and migrations appear here.</p>}
      <ul class="events">
        {mesh.events.slice(0, MAX_EVENTS).map((event, index) => (
          <li key={index}>
            <time>{clock(event.at)}</time> <span>{describe(event, mesh)}</span>
          </li>
        ))}
      </ul>
    </Card>
  )
}

function describe(event: ControlReport, mesh: Mesh): string {
  switch (event.type) {
    case 'phoenix.cluster.node.join':
      return `${event.name} joined`
    case 'phoenix.cluster.node.leave':
      return `${event.name} ${event.reason}`
    case 'phoenix.agent.placement.response':
      return `${event.agent} was placed on ${mesh.nameOf(event.peer)}`
    default: {
      const verb = event.type === 'phoenix.agent.migration.start' ? 'is moving' : 'moved'
      return `${event.agent} ${verb} from ${mesh.nameOf(event.from)} to ${mesh.nameOf(event.peer)}`
    }
  }
}

function Nodes({ mesh, nodes }: { mesh: Mesh; nodes: NodeView[] }) {
  const severity = (node: NodeView) => SEVERITY[statusOf(node).tone]
  return (
    <Card title="Nodes">
      <Table
        rows={nodes.toSorted((a, b) => severity(a) - severity(b))}
        keyOf={({ peer }) => peer}
        pageSize={15}
        empty={<Empty title="No node matches the filter" />}
        columns={[
          { title: 'Node', sortBy: ({ name }) => name, cell: ({ peer }) => <NodeLink mesh={mesh} peer={peer} /> },
          {
            title: 'State',
            sortBy: severity,
            cell: (node) => <Badge tone={statusOf(node).tone}>{statusOf(node).label}</Badge>
          },
          { title: 'Location', sortBy: placeOf, cell: placeOf },
          { title: 'Agents', cell: ({ peer }) => mesh.agentsOn(peer).join(', ') },
          { title: 'Handled', number: (node) => healthOf(node)?.rates.handled, format: rate },
          { title: 'Sent', number: (node) => healthOf(node)?.rates.sent, format: rate },
          { title: 'Outbox', number: (node) => healthOf(node)?.outbox },
          {
            title: 'Dead letters',
            number: (node) => healthOf(node)?.deadLetters,
            format: (value) => <Count value={value} tone="bad" />
          },
          { title: 'Busy', number: (node) => healthOf(node)?.busy, format: percent },
          { title: 'Memory', number: (node) => healthOf(node)?.memory || undefined, format: bytes }
        ]}
      />
    </Card>
  )
}

function Links({ mesh, links }: { mesh: Mesh; links: LinkView[] }) {
  const end = (title: string, key: 'from' | 'to') => ({
    title,
    sortBy: (link: LinkView) => mesh.nameOf(link[key]),
    cell: (link: LinkView) => <NodeLink mesh={mesh} peer={link[key]} />
  })
  const omitted = mesh.snapshot.omitted.links
  return (
    <>
      <Table
        rows={links}
        keyOf={({ from, to }) => from + to}
        pageSize={10}
        empty={<Empty title="No links" />}
        columns={[
          end('From', 'from'),
          end('To', 'to'),
          { title: 'Transport', sortBy: ({ transport }) => transport, cell: ({ transport }) => transport },
          { title: 'Round trip', number: ({ rtt }) => rtt, format: duration },
          { title: 'Sent', number: ({ sent }) => sent, format: byteRate },
          { title: 'Received', number: ({ received }) => received, format: byteRate },
          { title: 'Queued', number: ({ queued }) => queued, format: bytes }
        ]}
      />
      {omitted > 0 && <p class="padded muted">The reports leave out {count(omitted)} quieter links.</p>}
    </>
  )
}
