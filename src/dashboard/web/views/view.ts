import type { JobTotals } from '../model/jobs.ts'
import type { Mesh } from '../model/mesh.ts'
import type { Problem } from '../model/problems.ts'
import type { Query } from '../route.ts'

export interface ViewProps {
  mesh: Mesh
  problems: Problem[]
  /** Undefined without a control plane that answers. */
  jobs: JobTotals | undefined
  query: Query
}
