module recorders

go 1.27.0
