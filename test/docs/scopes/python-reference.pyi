from phoenix_mesh import Mesh

mesh: Mesh
