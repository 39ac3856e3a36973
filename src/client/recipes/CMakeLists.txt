holdfast_library(recipes PROFILE cold
  SOURCES cache.cc kubernetes.cc lock.cc mirror.cc recipes.cc stm.cc
  DEPENDS base env client proto)
