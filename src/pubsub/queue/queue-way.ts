/** The queue way: a publication waits in a backlog at its publisher until an idle member of the group pulls it. */

import { MeshError } from '../../../protocols/errors.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import { decodeReport, encodeAssignment } from '../../../protocols/publish-subscribe/queue-codec.ts'
import type { Membership } from '../../membership/types.ts'
import type { AnnouncedVacancy } from '../core/queue-vacancies.ts'
import { VACANCIES_KEY } from '../interest/interest-view.ts'
import type { Subscribed, SubscribeRequest, Way, WayContext, WaySender } from '../way.ts'
import { BacklogWitness } from './backlog-witness.ts'
import { QueueDispatcher, type RecentPublications } from './queue-dispatcher.ts'
import { QueueLetters } from './queue-letters.ts'
import { QueueMembers } from './queue-members.ts'

export interface QueueWay extends Way {
  readonly dispatcher: QueueDispatcher
  readonly members: QueueMembers
  readonly letters: QueueLetters
  subscribe(request: SubscribeRequest): Subscribed
}

export function createQueueWay(context: WayContext, log: RecentPublications): QueueWay {
  const { self, membership, outbound, incidents, batchListeners, emit } = context
  const dropped = incidents.queueDropped.bind(incidents)
  const letters: QueueLetters = new QueueLetters({ ...context, dispatcher: () => dispatcher, members: () => members })
  const dispatcher: QueueDispatcher = new QueueDispatcher({
    ...context,
    dropped,
    gaveUp: (queue, job, code) => letters.add(queue, job, job.charges!, code),
    stalled: (queue, reason, messages) => incidents.queueStalled(queue, reason, messages),
    ejected: (queue, peer, duration) => emit({ kind: 'queue-member-ejected', queue, peer, duration }),
    writable: (peer) => peer === self || outbound.ready([peer]),
    isolated: () => !Iterator.from(membership.members()).some(({ state }) => state === 'alive'),
    announce: vacancyAnnouncer(membership),
    send: (peer, assignment) => {
      if (peer === self) members.assigned(self, assignment)
      else outbound.send([peer], FRAME.assign, encodeAssignment(assignment, members.supports(peer, 'redeliveries')))
    },
    log,
    learnsLate: (peer, created) => context.view.learnsLate(peer, created),
    isReplicated: (bytes) => context.codec.header(bytes, self).guarantee?.replicated === true,
    sendMissed: (peer, notice) => (peer === self ? members.missed(notice) : context.sendMissed(peer, notice)),
    backlogged: (topics) => witness.check(topics),
    linked: () => outbound.peers,
    relieved: () => context.publisher.pump(),
    rerouted: () => context.routes.invalidate()
  })
  const members: QueueMembers = new QueueMembers({
    ...context,
    dropped,
    dispatcher,
    gaveUp: (queue, task, charges) => letters.add(queue, task, charges, 'ERR_MAX_RETRIES')
  })
  const witness: BacklogWitness = new BacklogWitness({
    ...context,
    patience: context.limits.retention,
    members: (queue, topic) => dispatcher.members(queue, topic),
    lost: (notice) => dispatcher.lost(notice)
  })

  const offerPlain = members.offerPlain.bind(members)
  const subscribe = ({ pattern, options, limits, owner, closed, left, forgotten }: SubscribeRequest): Subscribed => {
    const subscribed = members.open(
      pattern,
      { ...options, queue: options.queue! },
      limits,
      owner,
      (member) => {
        if (members.size === 0) batchListeners.delete(offerPlain)
        const leaving = left(member)
        closed(member)
        return leaving
      },
      forgotten
    )
    batchListeners.add(offerPlain)
    return subscribed
  }

  return {
    dispatcher,
    members,
    letters,
    subscribe,
    senders: [queueSender(context, dispatcher)],
    frames: { [FRAME.assign]: (link, body) => members.frame(link, body) },
    controlFrames: { [FRAME.report]: ({ peer }, body) => dispatcher.report(peer, decodeReport(body)) },
    peers: {
      joining: (peer, incarnation) => dispatcher.up(peer, incarnation),
      leaving: (peer, incarnation, failed) => dispatcher.down(peer, incarnation, failed),
      down: (peer, mayReturn) => members.down(peer, mayReturn),
      queueMember: (peer, key, member) => dispatcher.set(peer, key, member),
      queueVacancy: (vacancy) => dispatcher.vacate(vacancy)
    },
    missed(peer, notice) {
      if (notice.queue !== '') dispatcher.lost({ ...notice, publisher: notice.publisher || peer })
    },
    linkWritable: () => dispatcher.pump(),
    linkClosed(link) {
      members.closed(link)
      if (link.direction === 'outbound') dispatcher.unlinked(link.peer)
    },
    drain: () => dispatcher.drain(),
    stop() {
      dispatcher.stop()
      witness.stop()
    }
  }
}

function queueSender({ limits }: WayContext, dispatcher: QueueDispatcher): WaySender<string> {
  return {
    name: 'queue',
    // The members of a group may never read its backlog.
    blockTimeout: limits.queue.retention,
    targets: (topic) => (dispatcher.wants(topic) ? topic : undefined),
    canTake: (topic, { skippedQueues }) => !dispatcher.blocked(topic, skippedQueues),
    add(topic, publication) {
      const groups = dispatcher.push(topic, publication.bytes, publication.skippedQueues)
      publication.groups = groups
      if (groups > 0 && publication.path === 'local' && dispatcher.hasRemote(topic)) publication.path = 'direct'
    },
    subscribers: (topic) => dispatcher.count(topic),
    explain: (topic, { members }) => void members.push(...dispatcher.explain(topic))
  }
}

/** Returns a function that replaces the vacancies that this node announces. */
function vacancyAnnouncer(membership: Membership): (vacancies: AnnouncedVacancy[]) => void {
  let isAnnouncing = false
  return (vacancies) => {
    try {
      if (vacancies.length > 0) membership.set(VACANCIES_KEY, vacancies)
      else if (isAnnouncing) membership.delete(VACANCIES_KEY)
      isAnnouncing = vacancies.length > 0
    } catch (error) {
      // This node's entries are at their limit. It still collects, and the other nodes announce the same vacancies.
      if (!(error instanceof MeshError)) throw error
    }
  }
}
