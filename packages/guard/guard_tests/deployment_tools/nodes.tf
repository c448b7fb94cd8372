# A team's root module: one service for each node, and the guard.

terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

provider "aws" {
  max_retries = 1

  default_tags {
    tags = { Environment = "production" }
  }
}

variable "cluster" {}
variable "network" {}
variable "registries" {}
variable "definitions" {}

resource "aws_ecs_cluster" "nodes" {
  name = var.cluster
}

resource "aws_cloudwatch_log_group" "node" {
  for_each = var.definitions

  name = each.value.containerDefinitions[0].logConfiguration.options["awslogs-group"]
}

resource "aws_ecs_task_definition" "node" {
  for_each = var.definitions

  family                   = each.value.family
  network_mode             = each.value.networkMode
  requires_compatibilities = each.value.requiresCompatibilities
  cpu                      = each.value.cpu
  memory                   = each.value.memory
  execution_role_arn       = each.value.executionRoleArn
  container_definitions    = jsonencode(each.value.containerDefinitions)

  volume {
    name = each.value.volumes[0].name
    efs_volume_configuration {
      file_system_id = each.value.volumes[0].efsVolumeConfiguration.fileSystemId
    }
  }
}

resource "aws_ecs_service" "node" {
  for_each   = var.definitions
  depends_on = [aws_cloudwatch_log_group.node]

  name                               = each.key
  cluster                            = aws_ecs_cluster.nodes.id
  task_definition                    = aws_ecs_task_definition.node[each.key].arn
  desired_count                      = 1
  launch_type                        = "FARGATE"
  deployment_minimum_healthy_percent = 0
  deployment_maximum_percent         = 100
  wait_for_steady_state              = true

  network_configuration {
    subnets         = var.network.subnets
    security_groups = [var.network.security_group]
  }

  service_registries {
    registry_arn = var.registries[each.key]
  }

  timeouts {
    create = "4m"
    update = "4m"
  }
}

module "guard" {
  source     = "./quorumshift-guard"
  depends_on = [aws_ecs_service.node]
}

output "guard" {
  value = module.guard
}
