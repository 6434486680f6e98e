/** Raft groups, with their leaders and the lag of each member. */

import type { GroupMemberView, GroupView } from '../../../monitoring/types.ts'
import { Badge, Card, Count, Empty, Filter, Header } from '../components/basics.tsx'
import { NodeLink } from '../components/links.tsx'
import { Table } from '../components/table.tsx'
import { count, matches } from '../model/format.ts'
import type { Mesh } from '../model/mesh.ts'
import { LAG_THRESHOLD } from '../model/problems.ts'
import type { ViewProps } from './view.ts'

export function Groups({ mesh, query }: ViewProps) {
  const groups = mesh.snapshot.groups.filter(({ name }) => matches(query.filter, name))
  return (
    <>
      <Header title="Raft groups" subtitle="Lag is the number of committed entries that a member lacks.">
        <Filter label="Filter by group" value={query.filter} />
      </Header>
      {groups.map((group) => (
        <Group key={group.name} mesh={mesh} group={group} />
      ))}
      {groups.length === 0 && (
        <Card>
          <Empty title={query.filter ? 'No group matches the filter' : 'No Raft groups'}>
            A group is listed once a node opens it with <code>node.consensus(name, options)</code>.
          </Empty>
        </Card>
      )}
    </>
  )
}

function Group({ mesh, group: { name, leader, term, commit, members } }: { mesh: Mesh; group: GroupView }) {
  const voters = members.filter(({ voter }) => voter)
  const reporting = voters.filter(({ role, error }) => role !== undefined && error === undefined).length
  const tone = reporting === voters.length ? 'good' : reporting > voters.length / 2 ? 'warn' : 'bad'
  const summary = (
    <span class="inline-list wrap">
      {leader === undefined ? (
        <Badge tone="bad">No leader</Badge>
      ) : (
        <span>
          Leader <NodeLink mesh={mesh} peer={leader} />
        </span>
      )}
      <span>Term {count(term)}</span>
      <span>Commit index {count(commit)}</span>
      <Badge tone={tone}>
        {reporting} of {voters.length} voters report
      </Badge>
    </span>
  )
  return (
    <Card title={name} actions={summary}>
      <Table
        rows={members}
        keyOf={({ peer }) => peer}
        pageSize={9}
        empty={<Empty title="No members" />}
        columns={[
          { title: 'Member', cell: ({ peer }) => <NodeLink mesh={mesh} peer={peer} /> },
          { title: 'Role', cell: (member) => <Role member={member} /> },
          { title: 'Votes', cell: ({ voter }) => (voter ? 'yes' : 'no') },
          { title: 'Applied index', number: ({ applied }) => applied },
          {
            title: 'Lag',
            number: ({ lag }) => lag,
            format: (value) => <Count value={value} tone={(value ?? 0) >= LAG_THRESHOLD ? 'warn' : undefined} />
          }
        ]}
      />
    </Card>
  )
}

function Role({ member: { role, error } }: { member: GroupMemberView }) {
  if (error !== undefined) return <Badge tone="bad">{error}</Badge>
  if (role === undefined) return <Badge tone="warn">no report</Badge>
  return <Badge tone={role === 'leader' ? 'good' : role === 'candidate' ? 'warn' : 'neutral'}>{role}</Badge>
}
