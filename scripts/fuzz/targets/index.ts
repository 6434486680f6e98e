import { chat } from './chat.ts'
import { connections } from './connections.ts'
import { delivery } from './delivery.ts'
import { envelope } from './envelope.ts'
import { gateways } from './gateways.ts'
import { groups } from './groups.ts'
import { httpJobs } from './http-jobs.ts'
import { tickets } from './invitations.ts'
import { jobs } from './jobs.ts'
import { members } from './members.ts'
import { monitoring } from './monitoring.ts'
import { providers } from './providers.ts'
import { replicas } from './replicas.ts'
import { replicatedTopics } from './replicated-topics.ts'
import { resumption } from './resumption.ts'
import { roles } from './roles.ts'
import { schemas } from './schemas.ts'
import { security } from './security.ts'
import { steps } from './steps.ts'
import { storage } from './storage.ts'
import { structures } from './structures.ts'
import type { Target } from './target.ts'
import { waits } from './waits.ts'
import { websockets } from './websockets.ts'

/** All fuzz targets. Every decoder of remote input must have one. */
export const targets: readonly Target[] = [
  ...envelope,
  ...delivery,
  ...members,
  ...groups,
  ...structures,
  ...replicas,
  ...security,
  ...roles,
  ...tickets,
  ...storage,
  ...gateways,
  ...schemas,
  ...connections,
  ...websockets,
  ...resumption,
  ...monitoring,
  ...waits,
  ...jobs,
  ...steps,
  ...httpJobs,
  ...providers,
  ...chat,
  ...replicatedTopics
]
