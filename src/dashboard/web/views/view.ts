import type { Mesh } from '../model/mesh.ts'
import type { Problem } from '../model/problems.ts'
import type { Query } from '../route.ts'

export interface ViewProps {
  mesh: Mesh
  problems: Problem[]
  query: Query
}
